import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A newcomer's producers and consumers at their default settings. Prints for each: name, milliseconds, error. */
public class FirstTry {
    interface Attempt {
        void run() throws Exception;
    }

    public static void main(String[] args) {
        String bootstrap = args[0], topic = args[1];
        report("producer", () -> produce(bootstrap, topic));
        report("missing topic", () -> produce(bootstrap, topic + "-missing"));
        report("consumer", () -> {
            try (var consumer = consumer(Map.of("bootstrap.servers", bootstrap))) {
                consumer.assign(List.of(new TopicPartition(topic, 0)));
                consumer.poll(Duration.ofSeconds(25));
            }
        });
        report("group", () -> {
            try (var consumer = consumer(Map.of("bootstrap.servers", bootstrap, "group.id", "group"))) {
                consumer.subscribe(List.of(topic));
                consumer.poll(Duration.ofSeconds(25));
            }
        });
    }

    static void produce(String bootstrap, String topic) throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(topic, "one")).get();
        }
    }

    static KafkaConsumer<String, String> consumer(Map<String, Object> config) {
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    static void report(String name, Attempt attempt) {
        long began = System.nanoTime();
        String error = "none";
        try {
            attempt.run();
        } catch (Exception failure) {
            error = failure.toString();
        }
        System.out.println(name + "\t" + (System.nanoTime() - began) / 1_000_000 + "\t" + error);
    }
}
