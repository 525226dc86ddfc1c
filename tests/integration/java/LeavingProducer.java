import java.util.Properties;
import java.util.Scanner;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** `LeavingProducer TOPIC KEY=VALUE...` obeys the same lines as `tests/integration/faults/leaving_producer.py`. */
public final class LeavingProducer {
    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        for (int index = 1; index < args.length; index++) {
            String[] pair = args[index].split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        int number = 0;
        Scanner lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            String[] words = lines.nextLine().split(" ");
            switch (words[0]) {
                case "describe" -> producer.partitionsFor(args[0]);
                case "flush" -> producer.flush();
                case "exit" -> System.exit(0);
                default -> {
                    for (int left = Integer.parseInt(words[1]); left > 0; left--) {
                        producer.send(new ProducerRecord<>(args[0], String.valueOf(number++)));
                        Thread.sleep(4);
                    }
                }
            }
            System.out.println(words[0] + " done");
        }
    }
}
