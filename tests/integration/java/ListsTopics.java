import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.ListTopicsOptions;

/** `ListsTopics BOOTSTRAP`: for each line `NAME TIMEOUT_MS` it prints NAME, and the topics or the error. */
public final class ListsTopics {
    public static void main(String[] args) throws InterruptedException {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", args[0]))) {
            for (Scanner words = new Scanner(System.in); words.hasNext(); ) {
                String name = words.next();
                var topics = admin.listTopics(new ListTopicsOptions().timeoutMs(words.nextInt())).names();
                try {
                    System.out.println(name + " " + topics.get());
                } catch (ExecutionException error) {
                    System.out.println(name + " " + error.getCause().getClass().getSimpleName());
                }
            }
        }
    }
}
