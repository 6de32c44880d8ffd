package oxkeeper.test;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;

/** What {@link WithZooKeeper} does. JUnit closes what is in the store of a test or class when that ends. */
final class Parameters implements ParameterResolver {
    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        return type == TestServer.class || type == TestEnsemble.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        List<String> settings = settings(context);
        return context.getStore(ExtensionContext.Namespace.create(Parameters.class))
            .getOrComputeIfAbsent(Arrays.asList(type, settings), key -> new Started(type, settings), Started.class)
            .servers;
    }

    private static List<String> settings(ExtensionContext context) {
        List<String> settings = context.getParent().map(Parameters::settings).orElseGet(ArrayList::new);
        AnnotationSupport.findAnnotation(context.getElement(), WithZooKeeper.class)
            .ifPresent(annotation -> Collections.addAll(settings, annotation.value()));
        return settings;
    }

    /** JUnit asks for the first interface up to 5.12, and for the second one later. */
    @SuppressWarnings("try") // No server throws InterruptedException.
    private static final class Started implements ExtensionContext.Store.CloseableResource, AutoCloseable {
        final AutoCloseable servers;

        Started(Class<?> type, List<String> settings) {
            String[] words = settings.toArray(new String[0]);
            servers = type == TestServer.class ? new TestServer(words) : new TestEnsemble(3, words);
        }

        @Override
        public void close() throws Exception {
            servers.close();
        }
    }
}
