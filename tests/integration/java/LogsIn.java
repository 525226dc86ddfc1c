import java.util.Scanner;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.utils.Utils;

/** For each line of standard input, reads that file as Kafka's tools do, and prints the cluster's id or the error. */
public class LogsIn {
    public static void main(String[] trustStore) {
        System.setProperty("javax.net.ssl.trustStore", trustStore[0]);
        for (Scanner files = new Scanner(System.in); files.hasNextLine(); ) {
            try (Admin admin = Admin.create(Utils.loadProps(files.nextLine()))) {
                System.out.println(admin.describeCluster().clusterId().get());
            } catch (Exception error) {
                System.out.println((error + ": " + error.getCause()).replace('\n', ' '));
            }
        }
    }
}
