package oxkeeper.test.hook;

import static java.util.Collections.emptyMap;
import static java.util.Collections.emptySet;
import static java.util.Collections.singleton;
import static java.util.Collections.singletonMap;

import java.lang.instrument.Instrumentation;
import java.lang.reflect.Method;
import java.security.ProtectionDomain;

/** Makes {@code ClassLoader.defineClass} accessible. Uses reflection for modules, which Java 8 lacks. */
final class DefineClassAccess {
    private DefineClassAccess() {}

    static Method open(Instrumentation instrumentation) throws ReflectiveOperationException {
        for (Method method : Instrumentation.class.getMethods()) {
            if (method.getName().equals("redefineModule")) {
                Method getModule = Class.class.getMethod("getModule");
                Object base = getModule.invoke(ClassLoader.class);
                Object opens = singletonMap("java.lang", singleton(getModule.invoke(DefineClassAccess.class)));
                method.invoke(instrumentation, base, emptySet(), emptyMap(), opens, emptySet(), emptyMap());
            }
        }
        Method defineClass = ClassLoader.class.getDeclaredMethod(
            "defineClass", String.class, byte[].class, int.class, int.class, ProtectionDomain.class);
        defineClass.setAccessible(true);
        return defineClass;
    }
}
