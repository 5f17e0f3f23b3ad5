package apps;

import holdfast.App;
import holdfast.Task;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.ZoneId;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.stream.Stream;

/** The tasks of records.py in Java. */
public final class Records {
    private static final HexFormat HEX = HexFormat.of();

    record Row(
            BigDecimal total,
            Instant at,
            LocalDate day,
            LocalTime clock,
            byte[] blob,
            long big,
            float ratio,
            UUID id) {}

    record Every(
            Map<String, BigDecimal> decimals,
            Map<String, Instant> instants,
            Map<String, LocalDateTime> locals,
            Map<String, LocalDate> days,
            Map<String, LocalTime> clocks,
            Map<String, byte[]> blobs,
            Map<String, Long> longs,
            Map<String, Double> doubles,
            Map<String, Boolean> flags,
            Map<String, UUID> ids,
            Map<String, String> texts,
            Map<String, List<Long>> lists,
            Map<String, Map<String, Long>> maps) {
        Map<String, String> printed() {
            var printed = new HashMap<String, String>();
            for (Map<String, ?> group : List.of(
                    decimals, instants, locals, days, clocks, blobs, longs, doubles, flags, ids, texts, lists, maps)) {
                group.forEach((k, v) -> printed.put(k, v instanceof byte[] b ? HEX.formatHex(b) : String.valueOf(v)));
            }
            return printed;
        }
    }

    private Records() {}

    public static void main(String[] args) {
        var app = new App();

        record Payment(String account, long cents) {}

        app.task(Task.of("book", Payment.class, Long.class), (ctx, payment) -> {
            var record = ctx.record();
            return record != null && "shop.Refunded".equals(record.type()) ? -payment.cents() : payment.cents();
        });

        record Layout(String format) {}

        var report = Task.of("report", Layout.class, String.class)
                .schedule("weekday-sales", "0 9 * * mon-fri", ZoneId.of("Europe/Berlin"))
                .scheduleInput(new Layout("pdf"));
        app.task(report, (ctx, input) -> ctx.taskId() + "." + input.format());

        var renamed = Task.of("renamed", Void.class, Void.class).schedule("leap-day", "0 0 29 2 *");
        app.task(renamed.scheduleRenamedFrom("former"), (ctx, input) -> null);

        app.task(Task.of("describe", Void.class, Object.class), (ctx, input) -> {
            ctx.signal("go", Object.class);
            var r = ctx.record();
            return List.of(
                    r.topic(),
                    r.partition(),
                    (int) r.offset(),
                    r.timestamp().toEpochMilli(),
                    r.key(),
                    HEX.formatHex(r.keyBytes()),
                    r.header("x"),
                    HEX.formatHex(r.headers().get(0).value()),
                    r.headers().get(1).value() == null,
                    r.type(),
                    r.cloudEvent().get("id"),
                    r.tombstone());
        });
        app.task(Task.of("account", Object.class, Object.class), (ctx, input) -> {
            var records = Stream.of(
                    ctx.request("entry", Object.class).record(),
                    ctx.request("entry", Object.class).record(),
                    ctx.request("entry", Object.class).record(),
                    ctx.request("settled", "k", Object.class, null).record(),
                    ctx.request("go", Object.class).record());
            return records.map(r -> r == null ? "none" : r.type() + " " + r.key() + " " + r.header("x"))
                    .toList();
        });
        app.task(Task.of("typed", Row.class, Object.class), (ctx, r) -> {
            var values = Stream.<Object>of(
                    r.total(),
                    r.at().toEpochMilli(),
                    r.day(),
                    r.clock(),
                    HEX.formatHex(r.blob()),
                    r.big(),
                    r.ratio(),
                    r.id());
            return values.map(String::valueOf).toList();
        });
        app.task(Task.of("every", Every.class, Object.class), (ctx, groups) -> groups.printed());
        app.serve();
    }
}
