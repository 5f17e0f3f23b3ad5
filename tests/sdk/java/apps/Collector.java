package apps;

import holdfast.Task;
import holdfast.client.Client;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;

/** Collects 40 results in turn, and then waits for 100 earlier tasks. See test_result_costs.py. */
public final class Collector {
    private Collector() {}

    public static void main(String[] args) throws InterruptedException {
        var noise = Task.of("noise", Object.class, String.class);
        var held = Task.of("held", Object.class, Integer.class);
        try (Client client = Client.create()) {
            var tasks = IntStream.range(0, 40)
                    .mapToObj(n -> client.submit(noise, Map.of()))
                    .toList();
            IO.readln();
            int length = 0;
            for (var task : tasks) {
                length += task.result().length();
            }
            System.out.println(length);
            IO.readln();
            var waits = IntStream.range(0, 100)
                    .mapToObj(n -> client.task(held, "held-" + n).resultAsync())
                    .toList();
            System.out.println(waits.stream().mapToInt(CompletableFuture::join).sum());
        }
    }
}
