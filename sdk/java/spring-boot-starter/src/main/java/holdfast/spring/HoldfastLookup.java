package holdfast.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Makes a bean's method the {@link holdfast.App.RegisteredTool#lookup lookup} of a {@link HoldfastTool}. It has the
 * tool's parameters, and returns an {@code Optional} of its result.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
public @interface HoldfastLookup {
    /** The name of the tool. Default: the name of the method. */
    String value() default "";

    /** The class with the static {@link holdfast.Tool} field that has this name. Default: the bean's class. */
    Class<?> definedIn() default void.class;
}
