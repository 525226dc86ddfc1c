import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Produces and consumes with the Java clients until told to stop; arguments and output are those of
 * `tests/support/steady_client.py`, but for `connects`, which `WatchedSteadyClient` adds.
 */
public final class SteadyClient {
    private static final Duration PACE = Duration.ofMillis(2);
    private static final int REPORT_EVERY = 100;
    /** Outlasts the session of 45 s of a member that could not leave the group. */
    private static final long CATCH_UP_NS = Duration.ofSeconds(120).toNanos();

    private static volatile boolean stop;

    private final List<Integer> seen = new ArrayList<>();
    private final KafkaConsumer<String, String> consumer;

    private SteadyClient(KafkaConsumer<String, String> consumer) {
        this.consumer = consumer;
    }

    public static void main(String[] args) throws Exception {
        System.out.println(new ObjectMapper().writeValueAsString(run(args)));
    }

    /** Works until told to stop; returns what `main` prints. */
    static Map<String, Object> run(String[] args) {
        String topic = args[1];
        Thread waiter = new Thread(SteadyClient::waitForEnd);
        waiter.setDaemon(true);
        waiter.start();
        List<String> errors = Collections.synchronizedList(new ArrayList<>());
        int sent = 0;
        Map<String, Object> common = Map.of("bootstrap.servers", args[0]);
        Map<String, Object> reading = Map.of("bootstrap.servers", args[0], "group.id", topic + "-group",
            "auto.offset.reset", "earliest", "group.protocol", args.length > 2 ? args[2] : "classic");
        List<Integer> seen;
        try (var producer = new KafkaProducer<>(common, new StringSerializer(), new StringSerializer());
            var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            SteadyClient client = new SteadyClient(consumer);
            while (!stop) {
                producer.send(new ProducerRecord<>(topic, Integer.toString(sent++)), (metadata, error) -> {
                    if (error != null) {
                        errors.add("delivery: " + error);
                    }
                });
                client.take(PACE);
            }
            producer.flush();
            long start = System.nanoTime();
            while (new HashSet<>(client.seen).size() < sent && System.nanoTime() - start < CATCH_UP_NS) {
                client.take(Duration.ofMillis(100));
            }
            seen = client.seen;
        }
        return result(sent, seen, errors);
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

    private void take(Duration timeout) {
        for (ConsumerRecord<String, String> record : consumer.poll(timeout)) {
            seen.add(Integer.parseInt(record.value()));
            if (seen.size() % REPORT_EVERY == 0) {
                System.out.println("progress " + seen.size());
            }
        }
    }

    private static Map<String, Object> result(int sent, List<Integer> seen, List<String> errors) {
        Set<Integer> different = new HashSet<>(seen);
        int outOfOrder = 0;
        for (int i = 1; i < seen.size(); i++) {
            outOfOrder += seen.get(i) < seen.get(i - 1) ? 1 : 0;
        }
        Map<String, Object> result = new LinkedHashMap<>();
        result.put("sent", sent);
        result.put("consumed", different.size());
        result.put("repeated", seen.size() - different.size());
        result.put("lost", sent - different.size());
        result.put("out_of_order", outOfOrder);
        result.put("errors", errors);
        return result;
    }
}
