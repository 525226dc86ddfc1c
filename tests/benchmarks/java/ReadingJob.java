import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;

/**
 * The Java jobs of `tests/benchmarks/bulk_loops.py`, which only read, one call at a time.
 * `ReadingJob BOOTSTRAP MECHANISM JOB TOPIC PASSES` prints the seconds that this took, and a line for each failed pass.
 */
public final class ReadingJob {
    public static void main(String[] args) throws InterruptedException {
        String module = args[1].equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0],
            "security.protocol", "SASL_PLAINTEXT",
            "sasl.mechanism", args[1],
            "sasl.jaas.config", "org.apache.kafka.common.security." + module
                + " required username=\"alice\" password=\"alice-secret\";");
        List<String> errors = new ArrayList<>();
        long began = System.nanoTime();
        try (Admin admin = Admin.create(settings)) {
            for (int pass = 0; pass < Integer.parseInt(args[4]); pass++) {
                try {
                    read(admin, args[2], args[3]);
                } catch (ExecutionException error) {
                    errors.add(error.getCause().getClass().getSimpleName());
                }
            }
            System.out.println((System.nanoTime() - began) / 1e9);
        }
        errors.forEach(System.out::println);
    }

    private static void read(Admin admin, String job, String topic) throws ExecutionException, InterruptedException {
        admin.describeConfigs(List.of(new ConfigResource(ConfigResource.Type.TOPIC, topic))).all().get();
        switch (job) {
            case "configs-acls" -> {
                var resource = new ResourcePatternFilter(ResourceType.TOPIC, topic, PatternType.LITERAL);
                admin.describeAcls(new AclBindingFilter(resource, AccessControlEntryFilter.ANY)).values().get();
            }
            // The three calls of `kafka-topics.sh --describe`.
            case "reassignments" -> {
                admin.describeTopics(List.of(topic)).allTopicNames().get();
                admin.listPartitionReassignments().reassignments().get();
            }
            default -> throw new IllegalArgumentException(job);
        }
    }
}
