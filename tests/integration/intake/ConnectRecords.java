import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.ZoneId;
import java.util.Date;
import java.util.Map;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaBuilder;
import org.apache.kafka.connect.data.Struct;
import org.apache.kafka.connect.data.Timestamp;
import org.apache.kafka.connect.json.JsonConverter;

/** Prints task records as Kafka Connect's converter and Jackson write them, one per line. */
public class ConnectRecords {
    public static void main(String[] arguments) throws Exception {
        Date deadline = new Date(Long.parseLong(arguments[0]));
        JsonConverter converter = new JsonConverter();
        converter.configure(Map.of("schemas.enable", true), false);

        Schema row = SchemaBuilder.struct()
                .field("task_id", Schema.STRING_SCHEMA)
                .field("handler", Schema.STRING_SCHEMA)
                .field("request_id", Schema.OPTIONAL_STRING_SCHEMA)
                .field("deadline", Timestamp.SCHEMA)
                .build();
        Struct task =
                new Struct(row).put("task_id", "connect").put("handler", "echo").put("deadline", deadline);
        System.out.println(new String(converter.fromConnectData("tasks", row, task)));

        // Debezium's outbox router passes a JSON column to the converter as a string with this schema.
        Schema column =
                SchemaBuilder.string().name("io.debezium.data.Json").version(1).build();
        String zoned = deadline.toInstant().atZone(ZoneId.of("Europe/Paris")).toString();
        String json = new ObjectMapper()
                .writeValueAsString(Map.of("task_id", "outbox", "handler", "echo", "deadline", zoned));
        System.out.println(new String(converter.fromConnectData("tasks", column, json)));
    }
}
