package holdfast.spring;

import holdfast.App;
import holdfast.Compensation;
import holdfast.Context;
import holdfast.Operation;
import holdfast.Task;
import holdfast.Tool;
import java.lang.annotation.Annotation;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.BiConsumer;
import org.springframework.aop.framework.autoproxy.AutoProxyUtils;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ClassUtils;

/** Registers the annotated methods of all beans, including lazy ones, and the middleware beans. */
@SuppressWarnings("unchecked") // BeanMethod compares the types
final class Registrar implements SmartInitializingSingleton {
    private final App app;
    private final ConfigurableListableBeanFactory beans;
    private final Map<String, App.RegisteredTool<Object, Object>> tools = new HashMap<>();
    private final List<Runnable> links = new ArrayList<>(); // wait until every tool is registered

    Registrar(App app, ConfigurableListableBeanFactory beans) {
        this.app = app;
        this.beans = beans;
    }

    @Override
    public void afterSingletonsInstantiated() {
        beans.getBeanProvider(App.Middleware.class).orderedStream().forEach(app::middleware);
        for (String name : beans.getBeanNamesForType(Object.class)) {
            Class<?> type =
                    ScopedProxyUtils.isScopedTarget(name) ? null : AutoProxyUtils.determineTargetClass(beans, name);
            if (type != null && !type.getName().matches("(java|org\\.springframework)\\..*") && isInspectable(type)) {
                scan(name, type, HoldfastTask.class, this::task);
                scan(name, type, HoldfastTool.class, this::tool);
                scan(name, type, TransactionalTool.class, this::transactionalTool);
                scan(name, type, HoldfastLookup.class, this::lookup);
            }
        }
        links.forEach(Runnable::run);
    }

    /** The methods of a library's bean may name classes of an optional dependency. */
    private static boolean isInspectable(Class<?> type) {
        try {
            type.getDeclaredMethods();
            return type.getSuperclass() == null || isInspectable(type.getSuperclass());
        } catch (NoClassDefFoundError e) {
            return false;
        }
    }

    private <A extends Annotation> void scan(
            String name, Class<?> type, Class<A> kind, BiConsumer<BeanMethod, A> register) {
        MethodIntrospector.MetadataLookup<A> lookup =
                method -> AnnotatedElementUtils.findMergedAnnotation(method, kind);
        MethodIntrospector.selectMethods(type, lookup)
                .forEach((method, annotation) -> register.accept(
                        new BeanMethod(beans.getBean(name), ClassUtils.getUserClass(type), method), annotation));
    }

    private void task(BeanMethod method, HoldfastTask annotation) {
        if (method.transactional().isPresent()) {
            throw method.refusal(
                    "is a task, so neither it nor its class may be @Transactional: it would hold a connection while it"
                            + " waits, and repeat its writes in every replay. Write in a @TransactionalTool");
        }
        Task<Object, Object> task = method.definition(Task.class, annotation.value(), annotation.definedIn());
        if (task.options().containsKey("entity")) {
            var invoker = method.entityInvoker(task.inputType(), BeanMethod.resolvable(task.outputType()));
            app.entity(task, (ctx, state, event) -> invoker.call(event, ctx, state));
            return;
        }
        var invoker = method.invoker(task.inputType(), BeanMethod.resolvable(task.outputType()), Context.class);
        app.task(task, (ctx, input) -> invoker.call(input, ctx));
    }

    private void tool(BeanMethod method, HoldfastTool annotation) {
        Tool<Object, Object> tool = method.definition(Tool.class, annotation.value(), annotation.definedIn());
        var invoker = method.invoker(tool.inputType(), BeanMethod.resolvable(tool.outputType()), Operation.class);
        tools.put(tool.name(), app.tool(tool, (op, request) -> invoker.call(request, op)));
        links.add(() -> compensate(method, tool, annotation.compensates()));
    }

    private void transactionalTool(BeanMethod method, TransactionalTool annotation) {
        if (!ClassUtils.isPresent(
                "org.springframework.jdbc.core.JdbcTemplate", getClass().getClassLoader())) {
            throw method.refusal("needs spring-boot-starter-jdbc or spring-boot-starter-data-jpa");
        }
        Tool<Object, Object> tool = method.definition(Tool.class, annotation.value(), annotation.definedIn());
        var invoker = method.invoker(
                tool.inputType(), BeanMethod.resolvable(tool.outputType()), Operation.class, Connection.class);
        var database = SpringTransactions.of(method, beans, annotation.transactionManager());
        tools.put(
                tool.name(),
                app.transactionalTool(
                        tool, database, (op, connection, request) -> invoker.call(request, op, connection)));
        links.add(() -> compensate(method, tool, annotation.compensates()));
    }

    private void lookup(BeanMethod method, HoldfastLookup annotation) {
        Tool<Object, Object> tool = method.definition(Tool.class, annotation.value(), annotation.definedIn());
        var result = ResolvableType.forClassWithGenerics(Optional.class, BeanMethod.resolvable(tool.outputType()));
        var invoker = method.invoker(tool.inputType(), result, Operation.class);
        links.add(() ->
                registered(method, tool.name()).lookup((op, request) -> (Optional<Object>) invoker.call(request, op)));
    }

    private void compensate(BeanMethod method, Tool<?, ?> undo, String name) {
        if (name.isEmpty()) {
            return;
        }
        var registered = registered(method, name);
        var original = app.registry().tools.get(name);
        if (!original.tool.compensation(undo.name()).inputType().equals(undo.inputType())) {
            throw method.refusal(
                    "compensates " + name + ", so define it with that tool's compensation(\"" + undo + "\")");
        } else if (original.options.containsKey("compensate_tool")) {
            throw method.refusal("is a second compensation of " + name);
        }
        registered.compensate((Tool<Compensation<Object, Object>, Void>) undo);
    }

    private App.RegisteredTool<Object, Object> registered(BeanMethod method, String name) {
        return Optional.ofNullable(tools.get(name))
                .orElseThrow(() -> method.refusal("refers to the tool " + name + ", which has no annotated method"));
    }
}
