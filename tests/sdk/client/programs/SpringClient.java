import org.springframework.boot.ApplicationRunner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

/** Spring Boot's defaults start at the newest event, so this submits until it is stopped. */
@SpringBootConfiguration
@EnableAutoConfiguration
public class SpringClient {
    @Bean
    ApplicationRunner submit(KafkaTemplate<String, String> kafka) {
        return arguments -> {
            for (int n = 1; ; n++) {
                var task =
                        "{\"task_id\": \"spring-%d\", \"handler\": \"plan\", \"input\": {\"steps\": []}}".formatted(n);
                kafka.send("holdfast.tasks", "spring-" + n, task).get();
                Thread.sleep(500);
            }
        };
    }

    @KafkaListener(topics = "holdfast.results", groupId = "spring-example", concurrency = "2")
    void show(String event) {
        if (event.contains("run.succeeded") && event.contains("spring-")) {
            System.out.println("spring succeeded in " + Thread.currentThread().getName());
        }
    }

    public static void main(String[] arguments) {
        SpringApplication.run(SpringClient.class, arguments);
    }
}
