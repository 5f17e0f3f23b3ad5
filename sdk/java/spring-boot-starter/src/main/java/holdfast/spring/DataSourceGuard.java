package holdfast.spring;

import holdfast.internal.Confinement;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;

/** Makes each DataSource bean refuse a second connection to a transactional tool. The bean keeps its class. */
final class DataSourceGuard implements BeanPostProcessor {
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (!(bean instanceof DataSource) || !canBeSubclassed(bean.getClass())) {
            return bean;
        }
        var factory = new ProxyFactory(bean);
        factory.setProxyTargetClass(true);
        factory.addAdvice((MethodInterceptor) call -> {
            if (call.getMethod().getName().equals("getConnection")) {
                Confinement.beforeConnection(bean);
            }
            return call.proceed();
        });
        return factory.getProxy(bean.getClass().getClassLoader());
    }

    /** A final method would run on the proxy's empty fields. */
    private static boolean canBeSubclassed(Class<?> type) {
        return Modifier.isPublic(type.getModifiers())
                && !Modifier.isFinal(type.getModifiers())
                && Arrays.stream(type.getMethods())
                        .noneMatch(method ->
                                Modifier.isFinal(method.getModifiers()) && method.getDeclaringClass() != Object.class);
    }
}
