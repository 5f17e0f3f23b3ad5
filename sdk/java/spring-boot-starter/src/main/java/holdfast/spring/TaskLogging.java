package holdfast.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.LoggerContext;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.classic.turbo.TurboFilter;
import ch.qos.logback.core.ConsoleAppender;
import ch.qos.logback.core.filter.Filter;
import ch.qos.logback.core.spi.FilterReply;
import holdfast.internal.Logs;
import org.slf4j.LoggerFactory;
import org.slf4j.MDC;
import org.slf4j.Marker;

/** Puts a task's IDs in the MDC. With Logback it also drops replayed lines, and keeps levels in a pod's log. */
final class TaskLogging {
    private TaskLogging() {}

    static void install() {
        Logs.observe(ids -> {
            ids.forEach(MDC::put);
            return () -> ids.keySet().forEach(MDC::remove);
        });
        if (LoggerFactory.getILoggerFactory().getClass().getName().startsWith("ch.qos.logback.")) {
            Replays.install();
        }
    }

    private static final class Replays extends TurboFilter {
        static void install() {
            var context = (LoggerContext) LoggerFactory.getILoggerFactory();
            if (context.getTurboFilterList().stream().anyMatch(Replays.class::isInstance)) {
                return;
            }
            context.addTurboFilter(new Replays());
            context.getLogger(Logger.ROOT_LOGGER_NAME).iteratorForAppenders().forEachRemaining(appender -> {
                if (appender instanceof ConsoleAppender<ILoggingEvent> console) {
                    console.addFilter(new ToPod(console));
                }
            });
        }

        /** The format is null for a test such as isInfoEnabled(), which must not differ in a replay. */
        @Override
        public FilterReply decide(
                Marker marker, Logger logger, Level level, String format, Object[] arguments, Throwable error) {
            boolean repeated = format != null && !logger.getName().equals("holdfast") && Logs.isRepeating();
            return repeated ? FilterReply.DENY : FilterReply.NEUTRAL;
        }
    }

    private static final class ToPod extends Filter<ILoggingEvent> {
        private final ConsoleAppender<ILoggingEvent> console;

        ToPod(ConsoleAppender<ILoggingEvent> console) {
            this.console = console;
        }

        @Override
        public FilterReply decide(ILoggingEvent event) {
            String level = event.getLevel() == Level.ERROR ? "error" : event.getLevel() == Level.WARN ? "warn" : "info";
            boolean sent = Logs.forward(
                    () -> new String(console.getEncoder().encode(event), UTF_8).stripTrailing(),
                    level,
                    event.getLoggerName());
            return sent ? FilterReply.DENY : FilterReply.NEUTRAL;
        }
    }
}
