import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * The cases of `tests/support/change_then_use.py` for the Java clients. For each line
 * `NAME/CASE CASE PROMPT_ADDRESS LATE_ADDRESS ASSIGNMENT GROUP WRITER GROUP_PROTOCOL` it runs a round at once, and
 * prints the first word with `ok` or the error. The assignment is written as for `kafka-topics.sh`, such as `3:1,1:3`.
 */
public final class ChangeThenUse {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);
    private static final String LIMIT = "max.message.bytes";

    public static void main(String[] args) {
        Scanner lines = new Scanner(System.in);
        while (lines.hasNextLine()) {
            String[] line = lines.nextLine().split(" ");
            new Thread(() -> System.out.println(line[0] + " " + result(line))).start();
        }
    }

    private static String result(String[] line) {
        Map<String, Object> settings = login(line[2], "alice", "PLAIN");
        settings.put("client.id", line[6]);
        try (Admin admin = Admin.create(settings)) {
            Round round = new Round(admin, line[0].split("/")[0], line[3], line[4]);
            switch (line[1]) {
                case "grant_then_produce_and_consume" -> round.grant(line[7]);
                case "recreate_then_produce" -> round.recreate();
                case "add_user_then_log_in" -> round.addUser();
                case "create_then_use_offsets" -> round.useOffsets(line[5]);
                case "raise_limit_then_produce" -> round.raiseLimit();
                case "recreate_under_running_producer" -> round.recreateUnderProducer();
                case "ask_for_missing_topic" -> round.askForTopic();
                case "assign_and_poll" -> round.assignAndPoll();
                case "alter_offsets" -> round.alterOffsets();
                case "commit_transaction" -> round.commitTransaction();
                case "queue_topics" -> round.queueTopics();
                case "queue_and_use_topics" -> round.queueAndUseTopics();
                default -> throw new IllegalArgumentException(line[1]);
            }
            return "ok";
        } catch (Exception error) {
            return (error instanceof ExecutionException ? error.getCause() : error).toString().replace('\n', ' ');
        }
    }

    private static Map<String, Object> login(String servers, String user, String mechanism) {
        String module = mechanism.equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
        return new HashMap<>(Map.of(
            "bootstrap.servers", servers,
            "security.protocol", "SASL_PLAINTEXT",
            "sasl.mechanism", mechanism,
            "sasl.jaas.config", "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s-secret\";"
                .formatted(module, user, user)));
    }

    private static void check(boolean holds, String failure) {
        if (!holds) {
            throw new IllegalStateException(failure);
        }
    }

    private record Round(Admin admin, String name, String late, String assignment) {
        void grant(String groupProtocol) throws Exception {
            create();
            var entry = new AccessControlEntry("User:bob", "*", AclOperation.ALL, AclPermissionType.ALLOW);
            admin.createAcls(Stream.of(ResourceType.TOPIC, ResourceType.GROUP)
                .map(type -> new AclBinding(new ResourcePattern(type, name, PatternType.LITERAL), entry)).toList())
                .all().get();
            produce("bob", "order");
            Map<String, Object> settings = login(late, "bob", "PLAIN");
            settings.putAll(Map.of("group.id", name, "group.protocol", groupProtocol, "auto.offset.reset", "earliest"));
            try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(name));
                check(consumer.poll(TIMEOUT).iterator().next().value().equals("order"), "another record");
            }
        }

        void recreate() throws Exception {
            admin.deleteTopics(List.of(name)).all().get();
            create();
            check(produce("alice", "new") == 0, "the record is lost: it was appended to the deleted topic");
        }

        void addUser() throws Exception {
            var scram = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
            admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(name, scram, name + "-secret")))
                .all().get();
            try (Admin user = Admin.create(login(late, name, "SCRAM-SHA-256"))) {
                user.describeCluster().nodes().get();
            }
        }

        void useOffsets(String group) throws Exception {
            var partition = new TopicPartition(name, 0);
            create();
            var listed = admin.listOffsets(Map.of(partition, OffsetSpec.latest()));
            var deleted = admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(0)));
            admin.alterConsumerGroupOffsets(group, Map.of(partition, new OffsetAndMetadata(0))).all().get();
            deleted.all().get();
            check(listed.partitionResult(partition).get().offset() == 0, "the topic is not empty");
        }

        void raiseLimit() throws Exception {
            var topic = new ConfigResource(ConfigResource.Type.TOPIC, name);
            var change = new AlterConfigOp(new ConfigEntry(LIMIT, "100000"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(topic, List.of(change))).all().get();
            String value = admin.describeConfigs(List.of(topic)).all().get().get(topic).get(LIMIT).value();
            produce("alice", "x".repeat(50_000));
            check(value.equals("100000"), "the old value");
        }

        void recreateUnderProducer() throws Exception {
            try (var producer = producer(login(late, "alice", "PLAIN"))) {
                producer.send(new ProducerRecord<>(name, 0, null, "old")).get();
                admin.deleteTopics(List.of(name)).all().get();
                create();
                long offset = producer.send(new ProducerRecord<>(name, 0, null, "new")).get().offset();
                check(offset == 0, "the record is lost: it was appended to the deleted topic");
            }
        }

        void askForTopic() {
            try (var consumer = consumer()) {
                check(consumer.partitionsFor(name).size() == 1, "the topic is unknown");
            }
        }

        void assignAndPoll() {
            var partition = new TopicPartition(name, 0);
            try (var consumer = consumer()) {
                consumer.assign(List.of(partition));
                // It asks the coordinator for the committed offset, as a poll does.
                consumer.position(partition);
                consumer.poll(Duration.ZERO);
            }
        }

        void alterOffsets() throws Exception {
            var offsets = Map.of(new TopicPartition(name, 0), new OffsetAndMetadata(0));
            admin.alterConsumerGroupOffsets(name + "-alters-in-java", offsets).all().get();
        }

        void commitTransaction() {
            Map<String, Object> settings = login(late, "alice", "PLAIN");
            settings.put("transactional.id", name + "-in-java");
            try (var producer = producer(settings)) {
                producer.initTransactions();
                producer.beginTransaction();
                producer.send(new ProducerRecord<>(name, "order"));
                producer.commitTransaction();
            }
        }

        /** Thirty calls at once, whose waits would add up to more than their timeout. */
        void queueTopics() throws Exception {
            var options = new CreateTopicsOptions().timeoutMs(15_000);
            for (var result : IntStream.range(0, 30)
                .mapToObj(n -> admin.createTopics(List.of(new NewTopic(name + n, 1, (short) 1)), options)).toList()) {
                result.all().get();
            }
        }

        /** On Kafka 3.9 with three controllers, a wait for each call would add up to more than the default timeout. */
        void queueAndUseTopics() throws Exception {
            try (var producer = producer(login(late, "alice", "PLAIN"))) {
                var calls = IntStream.range(0, 130)
                    .mapToObj(n -> admin.createTopics(List.of(new NewTopic(name + n, 1, (short) 1))).all()).toList();
                for (int n = 0; n < calls.size(); n++) {
                    calls.get(n).get();
                    check(producer.send(new ProducerRecord<>(name + n, "order")).get().offset() == 0, "not empty");
                }
            }
        }

        private void create() throws Exception {
            Map<Integer, List<Integer>> replicas = new HashMap<>();
            for (String partition : assignment.split(",")) {
                replicas.put(replicas.size(), Stream.of(partition.split(":")).map(Integer::valueOf).toList());
            }
            admin.createTopics(List.of(new NewTopic(name, replicas))).all().get();
        }

        private long produce(String user, String value) throws Exception {
            try (var producer = producer(login(late, user, "PLAIN"))) {
                return producer.send(new ProducerRecord<>(name, 0, null, value)).get().offset();
            }
        }

        private KafkaProducer<String, String> producer(Map<String, Object> settings) {
            return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        }

        private KafkaConsumer<String, String> consumer() {
            Map<String, Object> settings = login(late, "alice", "PLAIN");
            settings.put("group.id", name + "-in-java");
            return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        }
    }
}
