package holdfast.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Makes a bean's method the function of a task. Its parameters are a {@link holdfast.Context} and the input, both
 * optional. The method of an {@link holdfast.Task#entity entity} takes the state before the input.
 * Neither the method nor its class may be {@code @Transactional}.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
public @interface HoldfastTask {
    /** The name of the task. Default: the name of the method. */
    String value() default "";

    /** The class with the static {@link holdfast.Task} field that has this name. Default: the bean's class. */
    Class<?> definedIn() default void.class;
}
