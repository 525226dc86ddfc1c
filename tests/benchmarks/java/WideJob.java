import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The Java jobs of `tests/benchmarks/wide.py`, with default settings: `WideJob JOB BOOTSTRAP TOPIC ...`.
 * `wide_jobs.py` describes the input and the output.
 */
public final class WideJob {
    private static final int THREADS = 20;
    private static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in));

    public static void main(String[] args) {
        List<String> topics = List.of(args).subList(2, args.length);
        try {
            System.out.println(switch (args[0]) {
                case "produce" -> produce(args[1], topics);
                case "partitions-for" -> partitionsForTwice(args[1], topics);
                default -> throw new IllegalArgumentException(args[0]);
            });
            INPUT.read();
            System.exit(0);
        } catch (Exception error) {
            System.err.println(error);
            System.exit(1);
        }
    }

    /** Sends one record to each topic. Threads share the producer, because `send` blocks for a topic's metadata. */
    private static String produce(String bootstrap, List<String> topics) throws Exception {
        Producer<String, String> producer = connected(bootstrap);
        ExecutorService pool = Executors.newFixedThreadPool(THREADS);
        List<Future<Future<RecordMetadata>>> sends = new ArrayList<>();
        awaitStart();
        long began = System.nanoTime();
        for (String topic : topics) {
            sends.add(pool.submit(() -> producer.send(new ProducerRecord<>(topic, "first"))));
        }
        for (var send : sends) {
            send.get().get();
        }
        return "{\"job\": " + secondsSince(began) + "}";
    }

    /** The second pass has its own producer: the topics are new to that client, but not to the sidecar. */
    private static String partitionsForTwice(String bootstrap, List<String> topics) throws Exception {
        Producer<String, String> first = connected(bootstrap);
        Producer<String, String> second = connected(bootstrap);
        awaitStart();
        return "{\"job\": " + partitionsFor(first, topics) + ", \"second time\": " + partitionsFor(second, topics) + "}";
    }

    private static double partitionsFor(Producer<String, String> producer, List<String> topics) {
        long began = System.nanoTime();
        for (String topic : topics) {
            if (producer.partitionsFor(topic).size() != 1) {
                throw new IllegalStateException(topic + " should have one partition");
            }
        }
        return secondsSince(began);
    }

    /** Returns a producer that has sent to every broker. */
    private static Producer<String, String> connected(String bootstrap) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        for (var partition : producer.partitionsFor("steady")) {
            producer.send(new ProducerRecord<>("steady", partition.partition(), null, "steady")).get();
        }
        return producer;
    }

    private static void awaitStart() throws Exception {
        System.out.println("ready");
        INPUT.readLine();
    }

    private static double secondsSince(long began) {
        return (System.nanoTime() - began) / 1e9;
    }
}
