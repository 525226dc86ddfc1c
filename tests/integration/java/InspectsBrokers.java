import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.common.config.ConfigResource;

/** Asks brokers about themselves, as an operator's UI does. Prints a line for each call: name, results, milliseconds. */
public class InspectsBrokers {
    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of(AdminClientConfig.BOOTSTRAP_SERVERS_CONFIG, args[0]);
        try (Admin admin = Admin.create(settings)) {
            List<Integer> brokers = admin.describeCluster().nodes().get().stream().map(node -> node.id()).toList();
            List<ConfigResource> own = List.of(
                new ConfigResource(ConfigResource.Type.BROKER, args[1]),
                new ConfigResource(ConfigResource.Type.BROKER_LOGGER, args[1]));
            time("first", () -> admin.describeLogDirs(brokers).allDescriptions().get().size());
            time("next", () -> admin.describeLogDirs(brokers).allDescriptions().get().size());
            time("configs", () -> admin.describeConfigs(own).all().get().size());
        }
    }

    private static void time(String name, Callable<Integer> call) throws Exception {
        long began = System.nanoTime();
        int results = call.call();
        System.out.println(name + " " + results + " " + (System.nanoTime() - began) / 1_000_000);
    }
}
