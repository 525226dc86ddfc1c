import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * `RefreshingProducer BOOTSTRAP TOPIC` has one request in flight, and refreshes its metadata often. For each line it
 * sends a record to every partition, and prints the line with `ok` or the error.
 */
public final class RefreshingProducer {
    public static void main(String[] args) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0], "max.in.flight.requests.per.connection", 1, "metadata.max.age.ms", 200);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            Scanner lines = new Scanner(System.in);
            while (lines.hasNextLine()) {
                String line = lines.nextLine();
                System.out.println(line + " " + send(producer, args[1]));
            }
        }
    }

    private static String send(KafkaProducer<String, String> producer, String topic) {
        try {
            for (var partition : producer.partitionsFor(topic)) {
                producer.send(new ProducerRecord<>(topic, partition.partition(), null, "order")).get();
            }
            return "ok";
        } catch (Exception error) {
            return error.toString().replace('\n', ' ');
        }
    }
}
