import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Producers that stay connected. For each line `NAME BOOTSTRAP KIND PRODUCER TOPICS FIRST COUNT` the producer sends
 * consecutive numbers to each of the topics. The program prints NAME, and then `TOPIC:NUMBER` for each record that was
 * acknowledged, and committed if the kind is `transactional`.
 */
public final class SendsNumbers {
    private static final Map<String, KafkaProducer<String, String>> PRODUCERS = new ConcurrentHashMap<>();

    public static void main(String[] args) {
        Scanner lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            String[] line = lines.nextLine().split(" ");
            new Thread(() -> System.out.println(line[0] + " " + result(line))).start();
        }
    }

    private static String result(String[] line) {
        KafkaProducer<String, String> producer = null;
        boolean isTransactional = line[2].equals("transactional");
        try {
            producer = PRODUCERS.get(line[3]);
            if (producer == null) {
                producer = connect(line[1], line[2], line[3]);
                PRODUCERS.put(line[3], producer);
            }
            if (isTransactional) producer.beginTransaction();
            List<String> names = new ArrayList<>();
            List<Future<RecordMetadata>> results = new ArrayList<>();
            int first = Integer.parseInt(line[5]);
            for (int number = first; number < first + Integer.parseInt(line[6]); number++) {
                for (String topic : line[4].split(",")) {
                    names.add(topic + ":" + number);
                    results.add(producer.send(new ProducerRecord<>(topic, 0, null, "" + number)));
                }
                Thread.sleep(5);
            }
            producer.flush();
            if (isTransactional) producer.commitTransaction();
            for (Future<RecordMetadata> each : results) each.get();
            return String.join(" ", names);
        } catch (Exception error) {
            if (isTransactional && producer != null) abort(producer);
            return "failed " + (error + " " + error.getCause()).replace('\n', ' ');
        }
    }

    private static void abort(KafkaProducer<String, String> producer) {
        try {
            producer.abortTransaction();
        } catch (RuntimeException error) {
            System.err.println(error);
        }
    }

    private static KafkaProducer<String, String> connect(String bootstrap, String kind, String name) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "client.id", name));
        if (kind.equals("plain")) {
            // Without idempotence, Kafka keeps the order of retried records only with one request in flight.
            settings.putAll(Map.of("enable.idempotence", false, "acks", "1", "max.in.flight.requests.per.connection", 1));
        } else if (kind.equals("transactional")) {
            settings.put("transactional.id", name);
        }
        KafkaProducer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        if (kind.equals("transactional")) producer.initTransactions();
        return producer;
    }
}
