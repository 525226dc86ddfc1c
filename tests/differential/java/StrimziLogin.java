import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.net.httpserver.HttpServer;
import io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.*;
import javax.security.auth.callback.Callback;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.common.security.auth.SaslExtensionsCallback;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;

/**
 * Prints the port of an issuer on loopback. Then it answers each line of JSON, {environment, jaas}, with {result} or
 * {error}.
 */
public class StrimziLogin {
    static final ObjectMapper JSON = new ObjectMapper();
    static volatile Map<String, Object> tokenRequest;

    public static void main(String[] arguments) throws Exception {
        var out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        System.setOut(System.err);
        var issuer = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
        issuer.createContext("/", exchange -> {
            tokenRequest = Map.of(
                "path", exchange.getRequestURI().getPath(),
                "authorization", String.valueOf(exchange.getRequestHeaders().getFirst("Authorization")),
                "body", new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.UTF_8));
            byte[] body = "{\"access_token\": \"issued\", \"expires_in\": 600}".getBytes();
            exchange.getResponseHeaders().add("Content-Type", "application/json");
            exchange.getResponseHeaders().add("Connection", "close");
            exchange.sendResponseHeaders(200, body.length);
            exchange.getResponseBody().write(body);
            exchange.close();
        });
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        issuer.start();
        out.println(issuer.getAddress().getPort());
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = in.readLine()) != null; ) {
            JsonNode order = JSON.readTree(line);
            setEnvironment(order.get("environment"));
            try {
                out.println(JSON.writeValueAsString(Map.of("result", logIn(order.get("jaas").asText()))));
            } catch (Exception error) {
                out.println(JSON.writeValueAsString(Map.of("error", error + ", " + error.getCause())));
            }
        }
        System.exit(0);
    }

    /** Strimzi calls System.getenv, and a process for each case would take too long. */
    @SuppressWarnings("unchecked")
    static void setEnvironment(JsonNode variables) throws Exception {
        var field = System.getenv().getClass().getDeclaredField("m");
        field.setAccessible(true);
        var environment = (Map<String, String>) field.get(System.getenv());
        environment.clear();
        variables.fields().forEachRemaining(each -> environment.put(each.getKey(), each.getValue().asText()));
    }

    static Object logIn(String jaas) throws Exception {
        var handler = new JaasClientOauthLoginCallbackHandler();
        var entries = JaasContext.loadClientContext(Map.of("sasl.jaas.config", new Password(jaas))).configurationEntries();
        handler.configure(Map.of(), "OAUTHBEARER", entries);
        var token = new OAuthBearerTokenCallback();
        var extensions = new SaslExtensionsCallback();
        tokenRequest = Map.of();
        handler.handle(new Callback[] {token, extensions});
        return Map.of("token", token.token().value(), "request", tokenRequest, "extensions", extensions.extensions().map());
    }
}
