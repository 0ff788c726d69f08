package headroom;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Runs each executor as a job of the signed-in user. A child process, {@code headroom spark-backend}, submits and
 * follows them, so no key or registry login passes through Spark.
 */
final class ExecutorJobs implements Launcher {
    private static final Logger LOG = LoggerFactory.getLogger(ExecutorJobs.class);
    /** Dynamic allocation may want thousands. Further ones are submitted when these have started. */
    private static final int MAX_PENDING = 64;
    private static final long STOP_TIMEOUT_S = 30;

    private final ExecutorSpec spec;
    private final Listener listener;
    private final ExecutorService writer = Executors.newSingleThreadExecutor(SchedulerApi::daemon);
    /** Executors that were submitted, and have neither exited nor been killed. */
    private final Set<String> live = new HashSet<>();
    /** Those of them that have not reached the driver, the oldest first. */
    private final Deque<String> pending = new ArrayDeque<>();
    private Process backend;
    private int wanted;
    private int launched;
    private boolean isStopped;

    ExecutorJobs(ExecutorSpec spec, Listener listener) {
        this.spec = spec;
        this.listener = listener;
    }

    @Override
    public void start(int executors) {
        String binary = System.getenv().getOrDefault("HEADROOM_BINARY", "headroom");
        try {
            backend = new ProcessBuilder(binary, "spark-backend")
                .redirectError(ProcessBuilder.Redirect.INHERIT)
                .start();
            var events = new BufferedReader(new InputStreamReader(backend.getInputStream(), StandardCharsets.UTF_8));
            send(settings());
            JsonNode first = next(events);
            if (!first.path("type").asText().equals("ready")) {
                throw new IllegalStateException("Headroom: " + first.path("message").asText());
            }
            SchedulerApi.daemon(() -> receive(events)).start();
        } catch (IOException error) {
            throw new IllegalStateException("Headroom: " + error.getMessage(), error);
        }
        request(executors);
    }

    private ObjectNode settings() {
        return SchedulerApi.type("start")
            .put("name", spec.applicationName())
            .put("driver", spec.driverAddress())
            .put("cores", spec.cores)
            .put("memory_mib", spec.memoryMib)
            .put("gpus", spec.gpus)
            .put("role", spec.role())
            .put("is_lent", spec.isLent())
            .put("shares_directory", spec.conf.getBoolean("spark.headroom.shareDirectory", true))
            .put(
                "decommission_signal",
                spec.conf.getBoolean("spark.decommission.enabled", false)
                    ? spec.conf.get("spark.executor.decommission.signal", "PWR")
                    : null)
            .put("image", spec.conf.get("spark.headroom.image", null))
            .put("spark_home", spec.sparkHome(null))
            .put("library_path", spec.libraryPath());
    }

    private static JsonNode next(BufferedReader events) throws IOException {
        String line = events.readLine();
        if (line == null) {
            throw new IOException("`headroom spark-backend` has exited");
        }
        return SchedulerApi.JSON.readTree(line);
    }

    private void receive(BufferedReader events) {
        String problem;
        try {
            JsonNode event = next(events);
            for (; event.path("type").asText().equals("exited"); event = next(events)) {
                String id = event.path("id").asText();
                listener.exited(id, event.path("message").asText(), event.path("has_failed").asBoolean());
                replace(id);
            }
            problem = event.path("message").asText();
        } catch (IOException error) {
            problem = error.getMessage();
        }
        listener.fail(problem);
    }

    private synchronized void replace(String id) {
        live.remove(id);
        pending.remove(id);
        request(wanted);
    }

    @Override
    public synchronized void request(int executors) {
        wanted = executors;
        while (live.size() > wanted && !pending.isEmpty()) {
            kill(pending.getLast());
        }
        while (live.size() < wanted && pending.size() < MAX_PENDING) {
            String id = Integer.toString(++launched);
            live.add(id);
            pending.add(id);
            ObjectNode launch = SchedulerApi.type("launch").put("id", id);
            ArrayNode arguments = launch.putArray("arguments");
            spec.arguments(id).forEach(arguments::add);
            ObjectNode environment = launch.putObject("environment");
            spec.environment(id).forEach(environment::put);
            send(launch);
        }
    }

    @Override
    public synchronized void registered(String id) {
        pending.remove(id);
        request(wanted);
    }

    @Override
    public void kill(String id) {
        giveUp(id, "kill");
    }

    @Override
    public void release(String id) {
        giveUp(id, "release");
    }

    private synchronized void giveUp(String id, String request) {
        pending.remove(id);
        if (live.remove(id)) {
            send(SchedulerApi.type(request).put("id", id));
        }
    }

    private synchronized void send(ObjectNode request) {
        if (isStopped) {
            return;
        }
        writer.execute(() -> {
            try {
                backend.getOutputStream().write((request + "\n").getBytes(StandardCharsets.UTF_8));
                backend.getOutputStream().flush();
            } catch (IOException error) {
                LOG.debug("the backend has exited, which its reader reports", error);
            }
        });
    }

    @Override
    public String applicationId() {
        return null;
    }

    @Override
    public void stop() {
        synchronized (this) {
            live.removeAll(pending);
            List.copyOf(live).forEach(this::release);
            isStopped = true;
            writer.shutdown();
        }
        if (backend == null) {
            return;
        }
        try {
            writer.awaitTermination(STOP_TIMEOUT_S, TimeUnit.SECONDS);
            backend.getOutputStream().close();
            backend.waitFor(STOP_TIMEOUT_S, TimeUnit.SECONDS);
        } catch (IOException error) {
            LOG.debug("the backend has exited already", error);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
        }
    }
}
