import java.io.*;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.tools.StreamsResetter;

/**
 * A Kafka Streams application that counts words, with a repartition topic and a changelog topic.
 *
 * <p>Arguments: BOOTSTRAP GUARANTEE WORDS TIMEOUT_S LOG_FILE. Each line of the standard input is "APPLICATION start" or
 * "APPLICATION restart". The application then reads the topic words-APPLICATION, writes to start-APPLICATION or
 * restart-APPLICATION, and closes when it has processed WORDS records. The program prints "APPLICATION ok", or the error.
 */
public class WordCount {
    static String bootstrap, guarantee;
    static int words, timeoutSeconds;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        guarantee = arguments[1];
        words = Integer.parseInt(arguments[2]);
        timeoutSeconds = Integer.parseInt(arguments[3]);
        // StreamsResetter prints to the standard output, which is needed for the results.
        PrintStream results = System.out, log = new PrintStream(arguments[4]);
        System.setOut(log);
        System.setErr(log);

        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String application = line.split(" ")[0], step = line.split(" ")[1];
            try {
                if (step.equals("restart")) reset(application);
                count(application, step + "-" + application);
                results.println(application + " ok");
            } catch (Exception error) {
                error.printStackTrace();
                Throwable cause = error;
                while (cause.getCause() != null) cause = cause.getCause();
                results.println(application + " " + cause.toString().replace('\n', ' '));
            }
        }
    }

    /** Needs --force, because a closed application stays in its group until its session times out. */
    static void reset(String application) {
        String[] arguments = {
            "--bootstrap-server", bootstrap, "--application-id", application, "--input-topics", "words-" + application, "--force"
        };
        if (new StreamsResetter().execute(arguments) != 0) throw new IllegalStateException("StreamsResetter failed");
    }

    static void count(String application, String output) throws Exception {
        Set<String> processed = new HashSet<>();
        CompletableFuture<Void> done = new CompletableFuture<>();
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("words-" + application)
            .map((number, word) -> KeyValue.pair(word, number))
            .repartition()
            .peek((word, number) -> {
                if (processed.add(number) && processed.size() == words) done.complete(null);
            })
            .groupByKey()
            .count()
            .toStream()
            .mapValues(count -> count.toString())
            .to(output);

        Properties settings = new Properties();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("application.id", application);
        settings.put("processing.guarantee", guarantee);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Closing commits, so the output topic has the final counts afterwards.
        try (KafkaStreams streams = new KafkaStreams(builder.build(), settings)) {
            streams.setUncaughtExceptionHandler(error -> {
                done.completeExceptionally(error);
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.cleanUp();
            streams.start();
            done.get(timeoutSeconds, TimeUnit.SECONDS);
        }
    }
}
