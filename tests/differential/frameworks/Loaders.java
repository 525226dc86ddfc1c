import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.net.httpserver.HttpServer;
import io.quarkus.kafka.client.runtime.KafkaRuntimeConfigProducer;
import io.quarkus.runtime.ApplicationConfig;
import io.quarkus.runtime.configuration.QuarkusConfigBuilderCustomizer;
import io.smallrye.config.EnvConfigSource;
import io.smallrye.config.PropertiesConfigSourceLoader;
import io.smallrye.config.SecretKeysHandler;
import io.smallrye.config.SmallRyeConfigBuilder;
import io.smallrye.config.source.yaml.YamlConfigSourceLoader;
import io.smallrye.reactive.messaging.kafka.impl.ConfigHelper;
import io.smallrye.reactive.messaging.providers.impl.ConnectorConfig;
import io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.Proxy;
import java.net.InetSocketAddress;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.*;
import javax.security.auth.callback.Callback;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.common.security.auth.SaslExtensionsCallback;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerTokenCallback;
import org.eclipse.microprofile.config.Config;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;
import org.springframework.boot.autoconfigure.kafka.KafkaProperties;
import org.springframework.boot.context.config.ConfigDataEnvironmentPostProcessor;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.boot.env.YamlPropertySourceLoader;
import org.springframework.core.env.EnumerablePropertySource;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.io.ByteArrayResource;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.ProducerFactory;

/**
 * Prints the port of an issuer on loopback. Then it answers each line of JSON, {kind, folder, environment, channels, jaas,
 * text}, with {result} or {error}. The folder is the application's class path.
 */
public class Loaders {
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
            URL[] folder = {Path.of(order.get("folder").asText()).toUri().toURL()};
            try (var classPath = new URLClassLoader(folder, Loaders.class.getClassLoader())) {
                Object result = switch (order.get("kind").asText()) {
                    case "spring" -> spring(classPath);
                    case "yaml" -> yaml(order.get("text").asText());
                    case "quarkus" -> quarkus(classPath, order.get("channels"));
                    default -> strimzi(order.get("jaas").asText());
                };
                out.println(JSON.writeValueAsString(Map.of("result", result)));
            } catch (Exception | StackOverflowError error) {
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

    static Object spring(ClassLoader classPath) throws Exception {
        var environment = new StandardEnvironment();
        ConfigurationPropertySources.attach(environment);
        ConfigDataEnvironmentPostProcessor.applyTo(environment, new DefaultResourceLoader(classPath), null, List.of());
        ConfigurationPropertySources.attach(environment);
        var properties = Binder.get(environment).bindOrCreate("spring.kafka", KafkaProperties.class);
        Object beans = create(Class.forName("org.springframework.boot.autoconfigure.kafka.KafkaAutoConfiguration"), properties);
        var none = new DefaultListableBeanFactory().getBeanProvider(Void.class);
        Object details = call(beans, "kafkaConnectionDetails", none);
        var clients = List.of(
            ((KafkaAdmin) call(beans, "kafkaAdmin", details)).getConfigurationProperties(),
            ((ProducerFactory<?, ?>) call(beans, "kafkaProducerFactory", details, none)).getConfigurationProperties(),
            ((ConsumerFactory<?, ?>) call(beans, "kafkaConsumerFactory", details, none)).getConfigurationProperties());
        var result = new ArrayList<Map<String, Object>>();
        for (var client : clients) {
            var settings = new HashMap<String, Object>();
            client.forEach((name, value) -> settings.put(name, value instanceof List ? value : value.toString()));
            if (properties.getJaas().isEnabled()) {
                settings.put("jaas", List.of(properties.getJaas().getLoginModule(), properties.getJaas().getOptions()));
            }
            result.add(settings);
        }
        return result;
    }

    /** Returns the properties of each document that is not empty. */
    static Object yaml(String text) throws Exception {
        var result = new ArrayList<Map<String, String>>();
        var file = new ByteArrayResource(text.getBytes(StandardCharsets.UTF_8));
        for (var source : new YamlPropertySourceLoader().load("application.yaml", file)) {
            var properties = new HashMap<String, String>();
            for (String name : ((EnumerablePropertySource<?>) source).getPropertyNames()) {
                properties.put(name, String.valueOf(source.getProperty(name)));
            }
            result.add(properties);
        }
        return result;
    }

    static Object quarkus(ClassLoader classPath, JsonNode channels) throws Exception {
        Config config = new SmallRyeConfigBuilder()
            .forClassLoader(classPath)
            .withCustomizers(new QuarkusConfigBuilderCustomizer())
            .addDefaultInterceptors()
            .withSecretKeysHandlers(new SecretKeysHandler() {
                public String getName() { return "a"; }
                public String decode(String secret) { return "decoded" + secret; }
            })
            .withSources(new EnvConfigSource(new HashMap<>(System.getenv()), EnvConfigSource.ORDINAL))
            .withSources(PropertiesConfigSourceLoader.inClassPath("application.properties", 250, classPath))
            .withSources(new YamlConfigSourceLoader.InClassPath())
            .build();
        var unnamed = (ApplicationConfig) Proxy.newProxyInstance(
            classPath, new Class<?>[] {ApplicationConfig.class}, (proxy, method, arguments) -> Optional.empty());
        var common = new KafkaRuntimeConfigProducer().createKafkaRuntimeConfig(config, unnamed);
        var result = new ArrayList<Map<String, Object>>();
        for (JsonNode channel : channels) {
            var own = (Config) create(ConnectorConfig.class, "mp.messaging.outgoing.", config, "smallrye-kafka", channel.asText());
            Config merged = ConfigHelper.merge(own, Map.of(), common);
            var settings = new HashMap<String, Object>();
            for (String name : merged.getPropertyNames()) {
                String key = name.toLowerCase().replace('_', '.');
                merged.getOptionalValue(key, String.class).ifPresent(value -> settings.put(key, value));
            }
            result.add(settings);
        }
        return result;
    }

    static Object strimzi(String jaas) throws Exception {
        var handler = new JaasClientOauthLoginCallbackHandler();
        var entries = JaasContext.loadClientContext(Map.of("sasl.jaas.config", new Password(jaas))).configurationEntries();
        handler.configure(Map.of(), "OAUTHBEARER", entries);
        var token = new OAuthBearerTokenCallback();
        var extensions = new SaslExtensionsCallback();
        tokenRequest = Map.of();
        handler.handle(new Callback[] {token, extensions});
        return Map.of("token", token.token().value(), "request", tokenRequest, "extensions", extensions.extensions().map());
    }

    static Object create(Class<?> type, Object... arguments) throws Exception {
        var constructor = Arrays.stream(type.getDeclaredConstructors())
            .filter(each -> each.getParameterCount() == arguments.length).findFirst().orElseThrow();
        constructor.setAccessible(true);
        return constructor.newInstance(arguments);
    }

    static Object call(Object target, String name, Object... arguments) throws Exception {
        var method = Arrays.stream(target.getClass().getDeclaredMethods())
            .filter(each -> each.getName().equals(name)).findFirst().orElseThrow();
        method.setAccessible(true);
        return method.invoke(target, arguments);
    }
}
