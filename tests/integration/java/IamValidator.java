import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URI;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.util.*;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.*;

/** Lets a broker accept the tokens of MSK's IAM: URLs with a Signature Version 4 by alice, for eu-west-1. */
public class IamValidator implements AuthenticateCallbackHandler {
    record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
        implements OAuthBearerToken {}

    public void configure(Map<String, ?> configs, String mechanism, List<AppConfigurationEntry> entries) {}

    public void close() {}

    public void handle(Callback[] callbacks) {
        if (!(callbacks[0] instanceof OAuthBearerValidatorCallback login)) return;
        long now = System.currentTimeMillis();
        try {
            if (isSigned(URI.create(new String(Base64.getUrlDecoder().decode(login.tokenValue()), UTF_8)))) {
                login.token(new Token(login.tokenValue(), Set.of(), now + 900_000, "alice", now));
            } else {
                login.error("invalid_signature", null, null);
            }
        } catch (GeneralSecurityException error) {
            throw new IllegalStateException(error);
        }
    }

    static boolean isSigned(URI url) throws GeneralSecurityException {
        Map<String, String> query = new TreeMap<>();
        for (String pair : url.getRawQuery().split("&")) query.put(pair.split("=")[0], pair.split("=")[1]);
        String signature = query.remove("X-Amz-Signature"), time = query.get("X-Amz-Date");
        query.remove("User-Agent");
        String pairs = String.join("&", query.entrySet().stream().map(Object::toString).toList());
        String request = String.join("\n", "GET", "/", pairs, "host:" + url.getHost(), "", "host", sha256(""));
        String scope = time.substring(0, 8) + "/eu-west-1/kafka-cluster/aws4_request";
        byte[] key = "AWS4alice-secret".getBytes(UTF_8);
        for (String part : scope.split("/")) key = hmac(key, part);
        String signed = String.join("\n", "AWS4-HMAC-SHA256", time, scope, sha256(request));
        return HexFormat.of().formatHex(hmac(key, signed)).equals(signature);
    }

    static String sha256(String text) throws GeneralSecurityException {
        return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8)));
    }

    static byte[] hmac(byte[] key, String text) throws GeneralSecurityException {
        Mac mac = Mac.getInstance("HmacSHA256");
        mac.init(new SecretKeySpec(key, "HmacSHA256"));
        return mac.doFinal(text.getBytes(UTF_8));
    }
}
