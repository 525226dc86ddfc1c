import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The cases of `test_revealed_topics.py`. Arguments: `bootstrap.servers` and the case; each line names a topic. */
public final class RevealedTopics {
    public static void main(String[] args) {
        Scanner lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            String topic = lines.nextLine().split(" ")[0];
            Thread thread = new Thread(() -> System.out.println(topic + " " + result(args[0], args[1], topic)));
            thread.setDaemon(true);
            thread.start();
        }
    }

    private static String result(String servers, String name, String topic) {
        try {
            switch (name) {
                case "created" -> produce(servers, topic);
                case "polled" -> poll(servers, topic);
                case "assigned" -> join(servers, topic);
                default -> throw new IllegalArgumentException(name);
            }
            return "ok";
        } catch (Exception error) {
            return error.toString().replace('\n', ' ');
        }
    }

    /** Without retries, which would hide a leader that is not ready. */
    private static void produce(String servers, String topic) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "retries", 0);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (var partition : producer.partitionsFor(topic)) {
                producer.send(new ProducerRecord<>(topic, partition.partition(), "key", "value")).get();
            }
        }
    }

    private static void poll(String servers, String topic) throws Exception {
        try (var consumer = consumer(Map.of("bootstrap.servers", servers))) {
            while (!consumer.listTopics().containsKey(topic)) {
                Thread.sleep(50);
            }
            // First, because the consumer retries ListOffsets until the leader is ready.
            produce(servers, topic);
            consumer.endOffsets(List.of(new TopicPartition(topic, 0)));
        }
    }

    private static void join(String servers, String topic) {
        try (var consumer = consumer(Map.of("bootstrap.servers", servers, "group.id", topic, "group.protocol", "consumer"))) {
            consumer.subscribe(List.of(topic));
            while (consumer.assignment().isEmpty()) {
                consumer.poll(Duration.ofMillis(20));
            }
            if (!consumer.listTopics().containsKey(topic)) {
                throw new IllegalStateException("the assigned topic is not listed");
            }
        }
    }

    private static KafkaConsumer<String, String> consumer(Map<String, Object> settings) {
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }
}
