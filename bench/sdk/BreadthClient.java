import holdfast.Task;
import holdfast.client.Client;
import holdfast.client.Submission;
import holdfast.client.SubmitOptions;
import java.util.ArrayList;
import java.util.Map;

/** breadth_client.mjs in Java: {@code BreadthClient BROKERS TOPIC_PREFIX API TOKEN}. */
public final class BreadthClient {
    private static final Task<Object, Object> EMPTY = Task.of("empty", Object.class, Object.class);

    private BreadthClient() {}

    public static void main(String[] args) throws InterruptedException {
        var builder = Client.builder()
                .brokers(args[0])
                .topicPrefix(args[1])
                .api(args[2])
                .token(args[3]);
        for (String line = IO.readln(); line != null; line = IO.readln()) {
            String[] words = line.split(" ");
            try (Client client = builder.build()) {
                var tasks = new ArrayList<Submission<Object>>();
                for (int n = 0; n < Integer.parseInt(words[1]); n++) {
                    tasks.add(client.submit(EMPTY, Map.of(), SubmitOptions.DEFAULT.taskId(words[0] + n)));
                }
                for (var task : tasks) {
                    task.result();
                }
            }
            IO.println("{}");
        }
    }
}
