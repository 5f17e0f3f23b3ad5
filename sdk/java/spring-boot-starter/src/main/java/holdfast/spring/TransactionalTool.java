package holdfast.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Makes a bean's method a {@link holdfast.App#transactionalTool transactional tool}. It runs in a Spring transaction,
 * which repositories, {@code JdbcClient} and {@code @Transactional} methods join. Its parameters are an {@link
 * holdfast.Operation}, a {@link java.sql.Connection} and the request, all optional.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.METHOD)
public @interface TransactionalTool {
    /** The name of the tool. Default: the name of the method. */
    String value() default "";

    /** The class with the static {@link holdfast.Tool} field that has this name. Default: the bean's class. */
    Class<?> definedIn() default void.class;

    /** The name of a tool that this one undoes. Define this one with {@link holdfast.Tool#compensation}. */
    String compensates() default "";

    /** The bean name of a JDBC or JPA transaction manager. Default: the primary one. */
    String transactionManager() default "";
}
