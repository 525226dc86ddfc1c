import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.resource.*;

/**
 * The Java job of `tests/benchmarks/bulk_jobs.py`: it queues all calls, and then awaits their futures.
 * `QueuedJob BOOTSTRAP RETENTION_MS TOPIC...` prints the seconds that this took, and a line for each call that failed.
 */
public final class QueuedJob {
    public static void main(String[] args) throws InterruptedException {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0],
            "security.protocol", "SASL_PLAINTEXT",
            "sasl.mechanism", "PLAIN",
            "sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required "
                + "username=\"alice\" password=\"alice-secret\";");
        List<String> errors = new ArrayList<>();
        long began = System.nanoTime();
        try (Admin admin = Admin.create(settings)) {
            List<KafkaFuture<Void>> calls = new ArrayList<>();
            for (String name : List.of(args).subList(2, args.length)) {
                // Queued calls go to different brokers, so a config in a call of its own could overtake its topic.
                var topic = new NewTopic(name, 1, (short) 3).configs(Map.of("retention.ms", args[1]));
                calls.add(admin.createTopics(List.of(topic)).all());
                var resource = new ResourcePattern(ResourceType.TOPIC, name, PatternType.LITERAL);
                for (var operation : List.of(AclOperation.READ, AclOperation.WRITE)) {
                    var entry = new AccessControlEntry("User:bob", "*", operation, AclPermissionType.ALLOW);
                    calls.add(admin.createAcls(List.of(new AclBinding(resource, entry))).all());
                }
            }
            for (var call : calls) {
                try {
                    call.get();
                } catch (ExecutionException error) {
                    errors.add(error.getCause().getClass().getSimpleName());
                }
            }
            System.out.println((System.nanoTime() - began) / 1e9);
        }
        errors.forEach(System.out::println);
    }
}
