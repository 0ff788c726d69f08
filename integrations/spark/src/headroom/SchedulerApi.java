package headroom;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** A framework's connection to the allocator: Mesos' scheduler API, in JSON over HTTP or HTTPS. */
final class SchedulerApi {
    /** Receives events, one at a time. */
    interface Events {
        void receive(JsonNode event);
    }

    static final ObjectMapper JSON = new ObjectMapper();
    private static final Logger LOG = LoggerFactory.getLogger(SchedulerApi.class);
    private static final String STREAM_ID = "Mesos-Stream-Id";
    private static final String ENCRYPTED = "https://";
    private static final Duration PATIENCE = Duration.ofSeconds(30);
    private static final long PAUSE_MIN_MS = 100;
    private static final long PAUSE_MAX_MS = 5_000;
    private static final int DIGITS_MAX = 9;
    private static final int REDIRECTS_MAX = 5;
    /** Five missed heartbeats. */
    private static final Duration SILENCE_MAX = Duration.ofSeconds(75);

    private final HttpClient http;
    private final SignIn signIn;
    /** Sends calls in their order. Spark makes them under locks, so they must not wait. */
    private final ExecutorService calls = Executors.newSingleThreadExecutor(SchedulerApi::daemon);
    /** Closes streams that are silent for too long: nothing tells of an allocator's machine that lost its power. */
    private final ScheduledExecutorService watch =
        Executors.newSingleThreadScheduledExecutor(SchedulerApi::daemon);
    private final URI[] addresses;
    private final ObjectNode framework;
    private final Events events;
    private volatile HttpResponse<InputStream> stream;
    private volatile long heardNs = System.nanoTime();
    private volatile JsonNode id;
    private volatile boolean closed;
    private volatile String fault = "";

    /** @param addresses {@code HOST:PORT} of the allocators, with commas between them */
    SchedulerApi(String addresses, SignIn signIn, ObjectNode framework, Events events) {
        this.signIn = signIn;
        // Java would leave out the secret where a standby redirects to.
        this.http = HttpClient.newBuilder()
            .version(HttpClient.Version.HTTP_1_1)
            .followRedirects(HttpClient.Redirect.NEVER)
            .connectTimeout(PATIENCE)
            .sslContext(signIn.trust())
            .build();
        boolean encrypts = signIn.encrypts() || addresses.startsWith(ENCRYPTED);
        this.addresses = Stream.of(addresses.split(","))
            .map(address -> api(address, encrypts))
            .toArray(URI[]::new);
        this.framework = framework;
        this.events = events;
    }

    private static URI api(String address, boolean encrypts) {
        String place = address.strip();
        place = place.startsWith(ENCRYPTED) ? place.substring(ENCRYPTED.length()) : place;
        // A path or another scheme would lead to a host that nobody meant, which is asked for ever. The
        // text is not repeated: it may have a password.
        if (!place.matches("[^/@?#\\s]+/?")) {
            throw new IllegalArgumentException(
                "the master names no allocators; write spark+headroom://HOST:5050,HOST:5050");
        }
        String scheme = encrypts ? ENCRYPTED : "http://";
        return URI.create(scheme + place.replace("/", "") + "/api/v1/scheduler");
    }

    /** Why there is no connection. */
    String fault() {
        return fault;
    }

    /** A call of this type, still without a body. */
    static ObjectNode type(String type) {
        return JSON.createObjectNode().put("type", type);
    }

    static Thread daemon(Runnable task) {
        Thread thread = new Thread(task, "headroom");
        thread.setDaemon(true);
        return thread;
    }

    void start() {
        daemon(this::run).start();
        long periodMs = SILENCE_MAX.toMillis() / 5;
        watch.scheduleAtFixedRate(this::closeIfSilent, periodMs, periodMs, TimeUnit.MILLISECONDS);
    }

    private void closeIfSilent() {
        HttpResponse<InputStream> open = stream;
        if (open != null && System.nanoTime() - heardNs > SILENCE_MAX.toNanos()) {
            heardNs = System.nanoTime();
            close(open);
        }
    }

    /** Reads events, and connects again after a loss. */
    private void run() {
        long pauseMs = PAUSE_MIN_MS;
        for (int attempt = 0; !closed; attempt++) {
            // A standby redirects to the leader.
            URI address = addresses[attempt % addresses.length];
            try {
                HttpResponse<InputStream> opened = subscribe(address);
                heardNs = System.nanoTime();
                stream = opened;
                InputStream body = new BufferedInputStream(stream.body());
                while (true) {
                    JsonNode event = next(body);
                    heardNs = System.nanoTime();
                    pauseMs = PAUSE_MIN_MS;
                    remember(event);
                    events.receive(event);
                }
            } catch (IOException error) {
                fault = address + ": " + error.getMessage();
                if (!closed) {
                    LOG.warn("{}: {}; next attempt in {} ms", address, error.toString(), pauseMs);
                }
            }
            pause(pauseMs);
            pauseMs = Math.min(2 * pauseMs, PAUSE_MAX_MS);
        }
    }

    private static void pause(long pauseMs) {
        try {
            TimeUnit.MILLISECONDS.sleep(pauseMs);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }

    private HttpResponse<InputStream> subscribe(URI address) throws IOException {
        ObjectNode call = type("SUBSCRIBE");
        call.putObject("subscribe").set("framework_info", framework);
        if (id != null) {
            framework.set("id", id);
            call.set("framework_id", id);
        }
        return post(address, call, null);
    }

    /** The framework keeps its id when it subscribes again. */
    private void remember(JsonNode event) {
        if (event.path("type").asText().equals("SUBSCRIBED")) {
            id = event.path("subscribed").path("framework_id");
        }
    }

    /** Reads a record: its length in a line, then its bytes. */
    private static JsonNode next(InputStream body) throws IOException {
        StringBuilder digits = new StringBuilder();
        for (int digit = body.read(); digit != '\n'; digit = body.read()) {
            if (digit < 0) {
                throw new EOFException("the allocator closed the connection");
            }
            if (!Character.isDigit(digit) || digits.length() == DIGITS_MAX) {
                throw new IOException("this is no event of a scheduler API");
            }
            digits.append((char) digit);
        }
        return JSON.readTree(body.readNBytes(Integer.parseInt("0" + digits)));
    }

    /** Queues a call. If it fails, the framework subscribes again and asks for its tasks. */
    void call(ObjectNode call) {
        try {
            calls.execute(() -> send(call));
        } catch (RejectedExecutionException error) {
            LOG.debug("{} after the end", call.path("type"));
        }
    }

    private void send(ObjectNode call) {
        HttpResponse<InputStream> to = stream;
        try {
            call.set("framework_id", id);
            post(to.uri(), call, to.headers().firstValue(STREAM_ID).orElse(null)).body().close();
        } catch (IOException error) {
            LOG.warn("{} failed: {}", call.path("type").asText(), error.toString());
            close(to);
        }
    }

    private static void close(HttpResponse<InputStream> stream) {
        try {
            stream.body().close();
        } catch (IOException error) {
            LOG.debug("the connection was broken already", error);
        }
    }

    private HttpResponse<InputStream> post(URI to, ObjectNode call, String streamId)
        throws IOException {
        HttpResponse<InputStream> answer = ask(to, call, streamId);
        for (int redirects = 0; answer.statusCode() == 307 && redirects < REDIRECTS_MAX; redirects++) {
            URI next = answer.uri().resolve(answer.headers().firstValue("Location").orElse(""));
            if (next.getHost() == null || !next.getScheme().equals(to.getScheme())) {
                throw new IOException(to + " redirects to " + next);
            }
            answer.body().close();
            answer = ask(next, call, streamId);
        }
        if (answer.statusCode() / 100 != 2) {
            byte[] reason = answer.body().readNBytes(4096);
            throw new IOException(
                answer.statusCode() + " " + new String(reason, StandardCharsets.UTF_8).trim());
        }
        return answer;
    }

    private HttpResponse<InputStream> ask(URI to, ObjectNode call, String streamId)
        throws IOException {
        HttpRequest.Builder request = HttpRequest.newBuilder(to)
            .timeout(PATIENCE)
            .header("Content-Type", "application/json")
            .header("Accept", "application/json")
            .POST(BodyPublishers.ofByteArray(JSON.writeValueAsBytes(call)));
        if (streamId != null) {
            request.header(STREAM_ID, streamId);
        }
        signIn.authorization(to).ifPresent(proof -> request.header("Authorization", proof));
        try {
            return http.send(request.build(), BodyHandlers.ofInputStream());
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new IOException("interrupted", error);
        }
    }

    /** Ends the framework and its tasks. */
    void stop() {
        closed = true;
        watch.shutdownNow();
        if (id != null) {
            call(type("TEARDOWN"));
        }
        calls.shutdown();
        try {
            if (!calls.awaitTermination(PATIENCE.toSeconds(), TimeUnit.SECONDS)) {
                LOG.warn("no answer to TEARDOWN");
            }
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
        if (stream != null) {
            close(stream);
        }
    }
}
