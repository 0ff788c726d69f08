package headroom;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/** Runs each executor as a task of a Mesos framework. The driver's machine needs no {@code headroom} for that. */
final class ExecutorTasks implements Launcher {
    private static final long REGISTRATION_TIMEOUT_S = 60;
    /** Until the next REVIVE. */
    private static final double REFUSE_S = 3_600;
    private static final Set<String> ENDS = Set.of(
        "TASK_FINISHED", "TASK_FAILED", "TASK_KILLED", "TASK_ERROR", "TASK_LOST", "TASK_DROPPED",
        "TASK_GONE", "TASK_GONE_BY_OPERATOR", "TASK_UNREACHABLE", "TASK_UNKNOWN");
    /** Ends for which the application is not to blame. */
    private static final Set<String> INNOCENT = Set.of(
        "REASON_CONTAINER_PREEMPTED", "REASON_AGENT_DRAINING", "REASON_AGENT_REMOVED",
        "REASON_AGENT_REMOVED_BY_OPERATOR", "REASON_AGENT_RESTARTED", "REASON_AGENT_DISCONNECTED",
        "REASON_INVALID_OFFERS", "REASON_RECONCILIATION");

    private final ExecutorSpec spec;
    private final Listener listener;
    private final SchedulerApi api;
    private final CountDownLatch registered = new CountDownLatch(1);
    /** Agents of the launched executors, by the executor's id. */
    private final Map<String, JsonNode> executors = new TreeMap<>();
    /** Launched executors that Spark has killed. It gives them no more work. */
    private final Set<String> killed = new TreeSet<>();
    private int wanted;
    private int launched;
    private volatile String applicationId;
    private volatile String error;

    ExecutorTasks(ExecutorSpec spec, Listener listener, String addresses) {
        if (spec.gpus > 0) {
            throw new IllegalArgumentException(
                ExecutorSpec.GPUS + " is set, but executors get GPUs only with `headroom spark-submit`; use that");
        }
        this.spec = spec;
        this.listener = listener;
        this.api = new SchedulerApi(addresses, new SignIn(spec.conf), framework(), this::receive);
    }

    private ObjectNode framework() {
        ObjectNode framework = SchedulerApi.JSON.createObjectNode()
            .put("user", spec.user)
            .put("name", spec.applicationName())
            .put("role", spec.role())
            .put("failover_timeout", 60.0);
        if (spec.isLent()) {
            framework.putArray("capabilities").addObject().put("type", "REVOCABLE_RESOURCES");
        }
        return framework;
    }

    @Override
    public void start(int executors) {
        wanted = executors;
        api.start();
        try {
            if (!registered.await(REGISTRATION_TIMEOUT_S, TimeUnit.SECONDS)) {
                error = "no allocator takes the application: " + api.fault();
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
        if (error != null) {
            throw new IllegalStateException("Headroom: " + error);
        }
    }

    @Override
    public void stop() {
        api.stop();
    }

    @Override
    public String applicationId() {
        return applicationId;
    }

    @Override
    public synchronized void request(int executors) {
        if (executors > wanted) {
            api.call(SchedulerApi.type("REVIVE"));
        }
        wanted = executors;
    }

    @Override
    public synchronized void kill(String id) {
        if (executors.containsKey(id)) {
            killed.add(id);
            sendKill(id);
        }
    }

    private void sendKill(String id) {
        ObjectNode kill = SchedulerApi.type("KILL");
        kill.putObject("kill").putObject("task_id").put("value", id);
        api.call(kill);
    }

    private synchronized void receive(JsonNode event) {
        switch (event.path("type").asText()) {
            case "SUBSCRIBED":
                subscribed(event.path("subscribed"));
                break;
            case "OFFERS":
                event.path("offers").path("offers").forEach(this::offered);
                break;
            case "UPDATE":
                updated(event.path("update").path("status"));
                break;
            case "ERROR":
                fail(event.path("error").path("message").asText());
                break;
            default:
                break;
        }
    }

    private void subscribed(JsonNode subscribed) {
        applicationId = subscribed.path("framework_id").path("value").asText();
        registered.countDown();
        // After a loss of the connection: what became of the executors meanwhile?
        if (!executors.isEmpty()) {
            ObjectNode reconcile = SchedulerApi.type("RECONCILE");
            var tasks = reconcile.putObject("reconcile").putArray("tasks");
            executors.forEach((id, agent) -> {
                ObjectNode one = tasks.addObject();
                one.putObject("task_id").put("value", id);
                one.set("agent_id", agent);
            });
            api.call(reconcile);
        }
        // The call may have been lost with the connection.
        killed.forEach(this::sendKill);
    }

    private void fail(String message) {
        error = message;
        if (registered.getCount() > 0) {
            registered.countDown();
        } else {
            listener.fail(message);
        }
    }

    private void offered(JsonNode offer) {
        ObjectNode accept = SchedulerApi.type("ACCEPT");
        ObjectNode body = accept.putObject("accept");
        body.putArray("offer_ids").add(offer.path("id"));
        body.putObject("filters").put("refuse_seconds", REFUSE_S);
        ObjectNode launch = SchedulerApi.JSON.createObjectNode().put("type", "LAUNCH");
        var tasks = launch.putObject("launch").putArray("task_infos");
        Offered offered = new Offered(offer);
        while (executors.size() < wanted && offered.has(spec)) {
            String id = Integer.toString(++launched);
            tasks.add(task(offered, id));
            executors.put(id, offer.path("agent_id"));
        }
        if (!tasks.isEmpty()) {
            body.putArray("operations").add(launch);
        }
        api.call(accept);
    }

    private ObjectNode task(Offered offered, String id) {
        ObjectNode task = SchedulerApi.JSON.createObjectNode();
        task.put("name", spec.applicationName() + " " + id).putObject("task_id").put("value", id);
        task.set("agent_id", offered.offer.path("agent_id"));
        ArrayNode resources = task.putArray("resources");
        offered.take("cpus", spec.cores, resources);
        offered.take("mem", spec.memoryMib, resources);
        ObjectNode command = task.putObject("command");
        command.put("shell", false).put("value", spec.sparkHome(System.getenv("SPARK_HOME")) + "/bin/spark-class");
        ArrayNode arguments = command.putArray("arguments").add("spark-class");
        spec.arguments(id).forEach(arguments::add);
        arguments.add("--hostname").add(offered.offer.path("hostname").asText());
        Map<String, String> environment = spec.environment(id);
        if (spec.libraryPath() != null) {
            environment.merge("LD_LIBRARY_PATH", spec.libraryPath(), (own, extra) -> extra + ":" + own);
        }
        ArrayNode variables = command.putObject("environment").putArray("variables");
        environment.forEach((name, value) -> variables.addObject().put("name", name).put("value", value));
        return task;
    }

    private void updated(JsonNode status) {
        String id = status.path("task_id").path("value").asText();
        if (status.has("uuid")) {
            ObjectNode acknowledge = SchedulerApi.type("ACKNOWLEDGE");
            ObjectNode body = acknowledge.putObject("acknowledge");
            for (String field : new String[] {"agent_id", "task_id", "uuid"}) {
                body.set(field, status.path(field));
            }
            api.call(acknowledge);
        }
        String state = status.path("state").asText();
        if (!ENDS.contains(state) || executors.remove(id) == null) {
            return;
        }
        killed.remove(id);
        boolean failed = !INNOCENT.contains(status.path("reason").asText())
            && !state.equals("TASK_FINISHED") && !state.equals("TASK_KILLED");
        listener.exited(id, state + " " + status.path("message").asText(), failed);
        if (executors.size() < wanted) {
            api.call(SchedulerApi.type("REVIVE"));
        }
    }
}
