import com.yammer.metrics.core.Metric;
import com.yammer.metrics.core.MetricName;
import com.yammer.metrics.core.MetricsRegistryListener;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.metrics.MetricsReporter;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;

/**
 * Makes a broker take 15 s to create the log of a topic whose name begins with "slow", as it does for thousands of partitions.
 *
 * The broker registers a partition's metrics on the thread that applies the metadata image, before it creates the log.
 */
public class SlowLogs implements MetricsReporter, MetricsRegistryListener {
    private static final Set<String> SEEN = ConcurrentHashMap.newKeySet();

    @Override
    public void configure(Map<String, ?> configs) {
        KafkaYammerMetrics.defaultRegistry().addListener(this);
    }

    @Override
    public void onMetricAdded(MetricName name, Metric metric) {
        if (name.getType().equals("Partition") && name.getScope().contains("topic.slow") && SEEN.add(name.getScope())) {
            try {
                Thread.sleep(15_000);
            } catch (InterruptedException interrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    @Override
    public void onMetricRemoved(MetricName name) {}

    @Override
    public void init(List<KafkaMetric> metrics) {}

    @Override
    public void metricChange(KafkaMetric metric) {}

    @Override
    public void metricRemoval(KafkaMetric metric) {}

    @Override
    public void close() {}
}
