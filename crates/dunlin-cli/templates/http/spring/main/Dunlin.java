package chat;

import com.standardwebhooks.Webhook;
import com.standardwebhooks.exceptions.WebhookVerificationException;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.lang.reflect.Type;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.core.MethodParameter;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpInputMessage;
import org.springframework.http.HttpStatus;
import org.springframework.http.MediaType;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.http.converter.HttpMessageConverter;
import org.springframework.web.bind.annotation.RestControllerAdvice;
import org.springframework.web.client.RestClient;
import org.springframework.web.server.ResponseStatusException;
import org.springframework.web.servlet.mvc.method.annotation.RequestBodyAdviceAdapter;
import org.yaml.snakeyaml.reader.UnicodeReader;

/**
 * Connects your app to dunlin: verifies each request body of type {@link Call}, pushes and publishes. Copy it
 * into any project.
 *
 * <p>A controller replies with an object or a map of uid, claims, logout, set, leave, join, push, body and
 * kick.
 */
@RestControllerAdvice
class Dunlin extends RequestBodyAdviceAdapter {
    /** A client's call. Only the body comes from the client; the node sets the rest. */
    record Call<T>(String route, String session, String uid, Map<String, Object> attributes, T body) {}

    /** A request body that has already been read. */
    private record Verified(InputStream getBody, HttpHeaders getHeaders) implements HttpInputMessage {}

    /** One secret per line; there are two during a rotation. Comments, quotes and `DUNLIN_SECRET=` are ignored. */
    private static final Pattern SECRET = Pattern.compile("(?m)^[^#\\n]*(whsec_[A-Za-z0-9+/]+)");

    final List<Webhook> hooks = new ArrayList<>();
    private final RestClient api;

    Dunlin() throws Exception {
        for (var secrets = SECRET.matcher(setting("DUNLIN_SECRET", "dunlin.secret")); secrets.find(); ) {
            hooks.add(new Webhook(secrets.group(1)));
        }
        if (hooks.isEmpty()) {
            throw new IllegalStateException("no secret in DUNLIN_SECRET or dunlin.secret; `dunlin secret` creates one");
        }
        var requests = new SimpleClientHttpRequestFactory();
        requests.setConnectTimeout(Duration.ofSeconds(3));
        requests.setReadTimeout(Duration.ofSeconds(15));
        String url = System.getenv().getOrDefault("DUNLIN_API", "http://127.0.0.1:7080");
        api = RestClient.builder().requestFactory(requests).baseUrl(url).build();
    }

    /** Calls any server API method that the key permits, with the parameters of both maps. */
    Map<?, ?> command(String name, Map<String, ?> parameters, Map<String, ?> further) throws IOException {
        Map<String, Object> command = new HashMap<>(further);
        command.putAll(parameters);
        var request = api.post().uri("/v1/" + name).header("authorization", "Bearer " + setting("DUNLIN_KEY", "dunlin.key"));
        return request.contentType(MediaType.APPLICATION_JSON).body(command).retrieve().body(Map.class);
    }

    /** Pushes an event to the user, group or session in `to`. Returns the number of recipients. */
    int push(String event, Object body, Map<String, String> to) throws IOException {
        return (Integer) command("push", Map.of("event", event, "body", body), to).get("queued");
    }

    /** Adds an item to a channel; `options` can have an id and an author. Returns its position. */
    String publish(String channel, String event, Object body, Map<String, String> options) throws IOException {
        return (String) command("publish", Map.of("channel", channel, "event", event, "body", body), options).get("position");
    }

    /** Sends an ephemeral event, which is not kept in the history. */
    void pass(String channel, String event, Object body) throws IOException {
        command("pass", Map.of("channel", channel, "event", event, "body", body), Map.of());
    }

    /** Returns the latest position. Call this before you read your data, and pass it to the client as `since`. */
    String position(String channel) throws IOException {
        return (String) command("position", Map.of("channel", channel), Map.of()).get("position");
    }

    /** Removes a user from a channel and returns the number of subscriptions that ended. */
    int leave(String channel, String user) throws IOException {
        return (Integer) command("leave", Map.of("channel", channel, "user", user), Map.of()).get("count");
    }

    /** Erases a channel's items by id, position, user or all, or a user's items in all_channels. Returns the count. */
    int erase(Map<String, ?> items) throws IOException {
        return (Integer) command("erase", items, Map.of()).get("count");
    }

    @Override
    public boolean supports(MethodParameter parameter, Type type, Class<? extends HttpMessageConverter<?>> converter) {
        return parameter.getParameterType() == Call.class;
    }

    @Override
    public HttpInputMessage beforeBodyRead(
            HttpInputMessage message, MethodParameter parameter, Type type, Class<? extends HttpMessageConverter<?>> converter)
            throws IOException {
        byte[] body = message.getBody().readAllBytes();
        HttpHeaders headers = message.getHeaders();
        var signature = Stream.of("webhook-id", "webhook-timestamp", "webhook-signature")
                .collect(Collectors.toMap(name -> name, headers::getOrEmpty));
        for (Webhook hook : hooks) {
            try {
                hook.verify(new String(body, StandardCharsets.UTF_8), signature);
                return new Verified(new ByteArrayInputStream(body), headers);
            } catch (WebhookVerificationException error) {
                // Try the next secret.
            }
        }
        throw new ResponseStatusException(HttpStatus.UNAUTHORIZED, "invalid signature");
    }

    /** Reads an environment variable, or falls back to a UTF-8 or UTF-16 file in the working directory. */
    private static String setting(String variable, String file) throws IOException {
        String value = System.getenv().getOrDefault(variable, "");
        if (!value.isBlank()) return value.strip();
        // Spring Boot includes this reader, which selects the encoding by the byte order mark.
        try (var reader = new UnicodeReader(Files.newInputStream(Path.of(file)))) {
            return reader.readAllAsString().strip();
        }
    }
}
