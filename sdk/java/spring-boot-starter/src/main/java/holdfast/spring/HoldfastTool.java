package holdfast.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Makes a bean's method the function of a tool; see {@link holdfast.App.ToolFunction}. Its parameters are an {@link
 * holdfast.Operation} and the request, both optional.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
public @interface HoldfastTool {
    /** The name of the tool. Default: the name of the method. */
    String value() default "";

    /** The class with the static {@link holdfast.Tool} field that has this name. Default: the bean's class. */
    Class<?> definedIn() default void.class;

    /** The name of a tool that this one undoes. Define this one with {@link holdfast.Tool#compensation}. */
    String compensates() default "";
}
