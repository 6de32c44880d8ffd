package org.apache.zookeeper.server;

import java.lang.reflect.Field;

/** Accesses the private fields of ZooKeeper's classes that have no stable accessor. */
final class OxkeeperFields {
    private OxkeeperFields() {}

    static Object get(Class<?> type, Object owner, String name) {
        try {
            return field(type, name).get(owner);
        } catch (ReflectiveOperationException error) {
            throw incompatible(type, name, error);
        }
    }

    static void set(Class<?> type, Object owner, String name, Object value) {
        try {
            field(type, name).set(owner, value);
        } catch (ReflectiveOperationException error) {
            throw incompatible(type, name, error);
        }
    }

    private static Field field(Class<?> type, String name) throws NoSuchFieldException {
        Field field = type.getDeclaredField(name);
        field.setAccessible(true);
        return field;
    }

    private static IllegalStateException incompatible(Class<?> type, String name, Exception cause) {
        return new IllegalStateException(
            "oxkeeper: cannot access " + type.getName() + "." + name + "; use ZooKeeper 3.6 to 3.10", cause);
    }
}
