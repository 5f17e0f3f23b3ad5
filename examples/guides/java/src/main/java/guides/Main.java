package guides;

import static guides.Tasks.THUMBNAIL;

import guides.Tasks.Photo;
import holdfast.client.Client;
import holdfast.client.SubmitOptions;
import java.time.Duration;
import java.util.List;

/** Serves the tasks. With the argument "client", submits a job and delivers a webhook to the task check-7. */
public final class Main {
    private Main() {}

    public static void main(String[] args) throws Exception {
        if (!List.of(args).contains("client")) {
            Tasks.app().serve();
            return;
        }
        // docs/guides/submitting.md
        try (Client client = Client.create()) {
            var task = client.submit(THUMBNAIL, new Photo("cat.jpg"), SubmitOptions.DEFAULT.taskId("thumbnail-42"));
            System.out.println(task.result(Duration.ofMinutes(2)));
        }

        try (Client client = Client.create()) {
            Tasks.onWebhook(client, new Tasks.Webhook("evt-1", "check-7", "passed"));
        }
    }
}
