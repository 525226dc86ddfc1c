import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.UnknownTopicOrPartitionException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The program of the Java clients for the comparison of records: see `tests/comparison/records/libraries.py`. */
public final class DrivenClients {
    private final String name;
    private final String mode;
    private final String[] topics;
    private final List<String> options;
    private final Map<String, Object> common = new HashMap<>();
    private final ExecutorService orders = Executors.newSingleThreadExecutor();
    private KafkaProducer<String, String> producer;
    private volatile Admin sharedAdmin;
    private volatile KafkaProducer<String, String> sharedProducer;

    private DrivenClients(String name, String bootstrap, String caFile, String mode, String topics,
            List<String> options) {
        this.name = name;
        this.mode = mode;
        this.topics = topics.split(",");
        this.options = options;
        common.putAll(Map.of("bootstrap.servers", bootstrap, "client.id", name));
        if (!caFile.equals("-")) {
            common.putAll(Map.of("security.protocol", "SSL", "ssl.truststore.type", "PEM",
                "ssl.truststore.location", caFile));
        }
    }

    public static void main(String[] args) throws Exception {
        Map<String, DrivenClients> clients = new HashMap<>();
        var lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split(" ");
            DrivenClients client = clients.get(words[0]);
            switch (words[1]) {
                case "open" -> clients.put(words[0], new DrivenClients(words[0], words[2], words[3], words[4],
                    words[5], List.of(words).subList(6, words.length)));
                case "consume" -> new Thread(client::consume).start();
                case "send", "abort" -> client.orders.execute(() -> client.send(words[1].equals("send"),
                    Integer.parseInt(words[2]), Integer.parseInt(words[3]), Integer.parseInt(words[4])));
                case "call" -> new Thread(() -> client.call(words[2], words[3], words[words.length - 1])).start();
                case "poll" -> client.orders.submit(client::poll);
                case "close" -> client.orders.execute(client::close);
                default -> throw new IllegalArgumentException(line);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private void say(String report) {
        System.out.println(name + " " + report);
    }

    private void settle(int number, Exception error) {
        say(error == null ? "acknowledged " + number : "failed " + number + " " + error.toString().replace('\n', ' '));
    }

    private KafkaProducer<String, String> newProducer() {
        Map<String, Object> settings = new HashMap<>(common);
        // With the default, 32 MB, the producers together could fill the heap.
        settings.put("buffer.memory", 4 << 20);
        settings.putAll(switch (mode) {
            case "acks=0" -> Map.of("acks", "0", "enable.idempotence", false);
            case "acks=all" -> Map.of("acks", "all", "enable.idempotence", false);
            case "idempotent" -> Map.of("enable.idempotence", true);
            default -> Map.of("transactional.id", name);
        });
        if (options.contains("one-in-flight")) {
            settings.put("max.in.flight.requests.per.connection", 1);
        }
        if (options.contains("no-retries")) {
            settings.put("retries", 0);
        }
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private ProducerRecord<String, String> record(int number, int size) {
        return new ProducerRecord<>(topics[number % topics.length], String.format("%-" + size + "d", number));
    }

    private void send(boolean commit, int first, int count, int size) {
        if (mode.equals("transactional")) {
            Exception error = transact(commit, first, count, size);
            for (int number = first; number < first + count; number++) {
                settle(number, error);
            }
            return;
        }
        if (producer == null) {
            producer = newProducer();
        }
        for (int next = first; next < first + count; next++) {
            int number = next;
            try {
                producer.send(record(number, size), (metadata, error) -> settle(number, error));
            } catch (KafkaException error) {
                settle(number, error);
            }
        }
    }

    /** Returns why the transaction failed, or null. */
    private Exception transact(boolean commit, int first, int count, int size) {
        try {
            if (producer == null) {
                producer = newProducer();
                producer.initTransactions();
            }
            producer.beginTransaction();
            producer.send(record(first, size));
            producer.flush();
            for (int number = first + 1; number < first + count; number++) {
                producer.send(record(number, size));
            }
            producer.flush();
            if (commit) {
                producer.commitTransaction();
            } else {
                producer.abortTransaction();
            }
            return null;
        } catch (KafkaException | IllegalStateException error) {
            producer.close(Duration.ZERO);
            producer = null;
            return error;
        }
    }

    private void close() {
        if (producer != null) {
            producer.close();
        }
    }

    private void call(String number, String method, String topic) {
        try {
            switch (method) {
                case "connect" -> {
                    sharedAdmin = Admin.create(common);
                    sharedProducer = newProducer();
                }
                case "create" -> sharedAdmin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
                case "write" -> sharedProducer.send(new ProducerRecord<>(topic, "0")).get();
                case "delete" -> sharedAdmin.deleteTopics(List.of(topic)).all().get();
                case "disconnect" -> {
                    sharedProducer.close();
                    sharedAdmin.close();
                }
                default -> throw new IllegalArgumentException(method);
            }
            say("returned " + number);
        } catch (ExecutionException | InterruptedException | RuntimeException error) {
            say("returned " + number + " " + error.toString().replace('\n', ' '));
        }
    }

    private Void poll() throws InterruptedException {
        try (Admin admin = Admin.create(common)) {
            for (; ; Thread.sleep(50)) {
                admin.describeTopics(List.of(name)).allTopicNames().get();
            }
        } catch (ExecutionException error) {
            if (error.getCause() instanceof UnknownTopicOrPartitionException) {
                say("gone");
            }
            return null;
        }
    }

    private void consume() {
        Map<String, Object> settings = new HashMap<>(common);
        settings.putAll(Map.of("group.id", name, "group.protocol", "classic", "auto.offset.reset", "earliest"));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name), new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            }

            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                say("joined");
            }
        });
        while (true) {
            try {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> say("consumed " + record.value().strip()));
            } catch (KafkaException error) {
                error.printStackTrace();
            }
        }
    }
}
