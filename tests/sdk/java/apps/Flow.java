package apps;

import holdfast.App;
import holdfast.BatchResult;
import holdfast.FailException;
import holdfast.Task;
import holdfast.Tool;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** The tasks of apps/flow.py in Java. */
public final class Flow {
    record Product(String id, int cents) {}

    record Products(List<Product> products) {}

    private static final Tool<Product, Integer> SAVE = Tool.of("save", Product.class, Integer.class);
    private static final Tool<Products, Integer> SAVE_ALL = Tool.of("save_all", Products.class, Integer.class);

    private Flow() {}

    public static void main(String[] args) {
        var app = new App();
        app.tool(SAVE, (op, product) -> product.cents());
        app.tool(SAVE_ALL, (op, all) -> all.products().size());

        var update =
                Task.of("update", Product.class, Integer.class).keyBy("/id").stopOnFailure();
        app.task(update, (ctx, product) -> ctx.call("save", SAVE, product));

        var announce =
                Task.of("announce", Product.class, Integer.class).keyBy("/id").keyRateLimit(30, Duration.ofMinutes(1));
        app.task(announce, (ctx, product) -> ctx.call("save", SAVE, product));

        var reindex = Task.of("reindex", Product.class, Integer.class)
                .keyBy("/id")
                .debounce(Duration.ofSeconds(2), Duration.ofMinutes(1));
        app.task(reindex, (ctx, product) -> ctx.call("save", SAVE, product));

        var load = Task.of("load", Product.class, String.class).batch(100, Duration.ofMillis(500));
        app.batch(load, (ctx, products) -> {
            var priced = products.stream().filter(p -> p.cents() > 0).toList();
            ctx.call("save", SAVE_ALL, new Products(priced));
            List<BatchResult<String>> results = new ArrayList<>();
            for (Product p : products) {
                results.add(p.cents() > 0 ? BatchResult.of(p.id()) : BatchResult.failed(new FailException("no price")));
            }
            return results;
        });

        var offsets = Task.of("offsets", Product.class, Long.class).batch(3, Duration.ofMinutes(10));
        app.batch(
                offsets,
                (ctx, products) -> ctx.records().stream()
                        .map(r -> BatchResult.of(r.offset()))
                        .toList());

        app.serve();
    }
}
