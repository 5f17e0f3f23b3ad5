package holdfast.internal;

import java.lang.invoke.MethodHandleProxies;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;

/** Handles SIGTERM. A shutdown hook would also run for System.exit, and beside hooks that close what steps need. */
final class Sigterm {
    private Sigterm() {}

    /** Keeps a handler of the application. Uses reflection, because a runtime may lack the module jdk.unsupported. */
    static void handle(Runnable action) {
        try {
            Class<?> signal = Class.forName("sun.misc.Signal");
            Class<?> handler = Class.forName("sun.misc.SignalHandler");
            var run = MethodHandles.publicLookup()
                    .findVirtual(Runnable.class, "run", MethodType.methodType(void.class))
                    .bindTo(action);
            var install = signal.getMethod("handle", signal, handler);
            Object term = signal.getConstructor(String.class).newInstance("TERM");
            Object ours = MethodHandleProxies.asInterfaceInstance(handler, MethodHandles.dropArguments(run, 0, signal));
            Object previous = install.invoke(null, term, ours);
            if (!previous.getClass().getModule().equals(signal.getModule())) {
                install.invoke(null, term, previous);
            }
        } catch (ReflectiveOperationException e) {
            Logs.warn("SIGTERM will end this worker without waiting for its calls", e);
        }
    }
}
