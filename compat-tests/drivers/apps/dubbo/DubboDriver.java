import java.util.List;
import java.util.stream.Stream;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/** Calls providers that it finds in ZooKeeper. None of them leads, so any one counts as the leader. */
public final class DubboDriver extends Driver {
    private static final String LOAD = "load";
    private Service service;

    public interface Service {
        String name();

        /** Has the provider register this service for one more group. */
        void offer(String group);
    }

    /** Argument: its name. */
    public record Provider(String name) implements Service {
        public static void main(String[] arguments) {
            DubboBootstrap.getInstance().service(new Provider(arguments[0]).in(LOAD)).start().await();
        }

        private ServiceConfig<Service> in(String group) {
            ServiceConfig<Service> offer = new ServiceConfig<>();
            offer.setInterface(Service.class);
            offer.setGroup(group);
            offer.setRef(this);
            return offer;
        }

        @Override
        public void offer(String group) {
            in(group).export();
        }
    }

    private static Service find(String group) {
        ReferenceConfig<Service> reference = new ReferenceConfig<>();
        reference.setInterface(Service.class);
        reference.setGroup(group);
        return reference.get();
    }

    @Override
    void connect() {
        DubboBootstrap.getInstance().start();
        service = find(LOAD);
    }

    @Override
    void whole() {
        requireAll(List.of("provider-1", "provider-2"), Stream.generate(service::name).limit(10).toList());
    }

    @Override
    void work(int number) {
        service.name();
    }

    @Override
    String change(String name) {
        Service expected = find(name);
        service.offer(name);
        await(expected::name);
        return "a new service is registered, and a consumer that waits for it calls it";
    }

    @Override
    String leader() {
        return service.name();
    }

    @Override
    String verify(List<Integer> works, List<String> changes) {
        changes.forEach(group -> find(group).name());
        return "calls";
    }
}
