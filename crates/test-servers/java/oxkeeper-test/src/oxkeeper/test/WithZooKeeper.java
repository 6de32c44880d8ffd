package oxkeeper.test;

import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Injects {@link TestServer} and three-member {@link TestEnsemble} parameters into JUnit 5 tests. Each test gets its
 * own instance, which it shares with its {@code @BeforeEach} and {@code @AfterEach} methods. An instance injected
 * into a {@code @BeforeAll} method or the constructor is shared by the class's tests that have the same settings.
 */
@Target({ElementType.TYPE, ElementType.METHOD})
@Retention(RetentionPolicy.RUNTIME)
@Inherited
@ExtendWith(Parameters.class)
public @interface WithZooKeeper {
    /** Returns the server settings. A method's settings override those of its class. */
    String[] value() default {};
}
