package oxkeeper.test;

import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Lets JUnit 5 fill parameters of the types {@link TestServer} and {@link TestEnsemble} (of three). Each test
 * gets its own, which its {@code @BeforeEach} and {@code @AfterEach} methods see too. What a {@code @BeforeAll}
 * method or the constructor asks for is shared by those tests of the class that have the same settings.
 */
@Target({ElementType.TYPE, ElementType.METHOD})
@Retention(RetentionPolicy.RUNTIME)
@Inherited
@ExtendWith(Parameters.class)
public @interface WithZooKeeper {
    /** Settings. Those of a method come after those of its class, and so count. */
    String[] value() default {};
}
