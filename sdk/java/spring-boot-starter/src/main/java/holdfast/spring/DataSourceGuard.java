package holdfast.spring;

import holdfast.internal.Confinement;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.util.ClassUtils;

/** Makes each DataSource bean refuse a second connection to a transactional tool. The bean keeps its class. */
final class DataSourceGuard implements BeanPostProcessor {
    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (!(bean instanceof DataSource) || !canBeProxied(ClassUtils.getUserClass(bean))) {
            return bean;
        }
        var factory = new ProxyFactory(bean);
        factory.setProxyTargetClass(true);
        factory.addInterface(Confinement.Guarded.class);
        factory.addAdvice((MethodInterceptor) call -> {
            if (call.getMethod().getName().equals("getConnection")) {
                Confinement.beforeConnection(bean);
            }
            return call.proceed();
        });
        return factory.getProxy(bean.getClass().getClassLoader());
    }

    /** A final method would run on the proxy's empty fields. */
    private static boolean canBeProxied(Class<?> type) {
        if (Proxy.isProxyClass(type)) {
            return true;
        }
        return Modifier.isPublic(type.getModifiers())
                && !Modifier.isFinal(type.getModifiers())
                && Arrays.stream(type.getMethods())
                        .noneMatch(method ->
                                Modifier.isFinal(method.getModifiers()) && method.getDeclaringClass() != Object.class);
    }
}
