import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * `SteadyClient` with a share group, which reads from the beginning; arguments and output are those of
 * `tests/support/steady_client.py`, but for `connects`.
 */
public final class SteadyShareClient {
    private static final Duration PACE = Duration.ofMillis(10);
    private static final int REPORT_EVERY = 100;
    private static final long PATIENCE_NS = Duration.ofSeconds(60).toNanos();

    private static volatile boolean stop;

    private SteadyShareClient() {}

    public static void main(String[] args) throws Exception {
        String topic = args[1];
        String group = topic + "-group";
        Map<String, Object> common = Map.of("bootstrap.servers", args[0]);
        try (var admin = Admin.create(common)) {
            var start = new AlterConfigOp(
                new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            var resource = new ConfigResource(ConfigResource.Type.GROUP, group);
            admin.incrementalAlterConfigs(Map.of(resource, List.of(start))).all().get();
        }
        Thread waiter = new Thread(SteadyShareClient::waitForEnd);
        waiter.setDaemon(true);
        waiter.start();
        List<String> errors = Collections.synchronizedList(new ArrayList<>());
        List<Integer> seen = new ArrayList<>();
        int sent = 0;
        Map<String, Object> reading = Map.of("bootstrap.servers", args[0], "group.id", group);
        try (var producer = new KafkaProducer<>(common, new StringSerializer(), new StringSerializer());
            var consumer = new KafkaShareConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (!stop) {
                producer.send(new ProducerRecord<>(topic, Integer.toString(sent++)), (metadata, error) -> {
                    if (error != null) {
                        errors.add("delivery: " + error);
                    }
                });
                take(consumer, PACE, seen);
            }
            producer.flush();
            long start = System.nanoTime();
            while (new HashSet<>(seen).size() < sent && System.nanoTime() - start < PATIENCE_NS) {
                take(consumer, Duration.ofMillis(100), seen);
            }
        }
        Set<Integer> different = new HashSet<>(seen);
        System.out.println(new ObjectMapper().writeValueAsString(Map.of(
            "sent", sent,
            "consumed", different.size(),
            "repeated", seen.size() - different.size(),
            "lost", sent - different.size(),
            "errors", errors)));
    }

    private static void waitForEnd() {
        try {
            while (System.in.read() != -1) {
                continue;
            }
        } catch (java.io.IOException error) {
            throw new java.io.UncheckedIOException(error);
        } finally {
            stop = true;
        }
    }

    private static void take(KafkaShareConsumer<String, String> consumer, Duration timeout, List<Integer> seen) {
        for (ConsumerRecord<String, String> record : consumer.poll(timeout)) {
            seen.add(Integer.parseInt(record.value()));
            if (seen.size() % REPORT_EVERY == 0) {
                System.out.println("progress " + seen.size());
            }
        }
    }
}
