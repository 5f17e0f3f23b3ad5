package apps;

import holdfast.Task;
import holdfast.TaskFailedException;
import holdfast.client.Client;
import holdfast.client.SubmitOptions;
import java.util.Map;

/** Submits "u" with another input, retries "t", submits it again, and prints the outcomes. See test_resending.py. */
public final class Resender {
    private Resender() {}

    public static void main(String[] args) throws InterruptedException {
        var task = Task.of("second_time", Object.class, String.class);
        try (Client client = Client.create()) {
            var retried = client.retry(task, "t");
            var other = client.submit(task, Map.of("n", 2), SubmitOptions.DEFAULT.taskId("u"));
            System.out.println("sent");
            try {
                System.out.println(other.result());
            } catch (TaskFailedException error) {
                System.out.println(error.status());
            }
            System.out.println(retried.result());
            System.err.println("resending");
            System.out.println(client.submit(task, Map.of(), SubmitOptions.DEFAULT.taskId("t"))
                    .result());
        }
    }
}
