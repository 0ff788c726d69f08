package headroom;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.spark.SparkContext;
import org.apache.spark.resource.ResourceProfile;
import org.apache.spark.scheduler.ExecutorProcessLost;
import org.apache.spark.scheduler.TaskSchedulerImpl;
import org.apache.spark.scheduler.cluster.CoarseGrainedSchedulerBackend;
import org.apache.spark.scheduler.cluster.SchedulerBackendUtils;
import scala.Option;
import scala.collection.immutable.Seq;
import scala.concurrent.Future;
import scala.jdk.javaapi.CollectionConverters;

/** Runs each executor of an application as a task of Headroom. */
final class HeadroomBackend extends CoarseGrainedSchedulerBackend {
    private static final int EXECUTORS_DEFAULT = 2;
    private static final long REGISTRATION_PATIENCE_S = 60;
    /** Until the next REVIVE. */
    private static final double REFUSE_S = 3_600;
    /** So many executors in a row may fail before the application does. */
    private static final int FAILURES_MAX = 10;
    private static final Set<String> ENDS = Set.of(
        "TASK_FINISHED", "TASK_FAILED", "TASK_KILLED", "TASK_ERROR", "TASK_LOST", "TASK_DROPPED",
        "TASK_GONE", "TASK_GONE_BY_OPERATOR", "TASK_UNREACHABLE", "TASK_UNKNOWN");
    /** Ends for which the application is not to blame. */
    private static final Set<String> INNOCENT = Set.of(
        "REASON_CONTAINER_PREEMPTED", "REASON_AGENT_DRAINING", "REASON_AGENT_REMOVED",
        "REASON_AGENT_REMOVED_BY_OPERATOR", "REASON_INVALID_OFFERS", "REASON_RECONCILIATION");

    private final TaskSchedulerImpl scheduler;
    private final ExecutorTask task;
    private final SchedulerApi api;
    private final String address;
    private final CountDownLatch registered = new CountDownLatch(1);
    /** Agents of the launched executors, by the executor's id. */
    private final Map<String, JsonNode> executors = new TreeMap<>();
    /** Launched executors that Spark has killed. It gives them no more work. */
    private final Set<String> killed = new TreeSet<>();
    private int wanted;
    private int launched;
    private int failures;
    private volatile String applicationId;
    private volatile String error;

    HeadroomBackend(TaskSchedulerImpl scheduler, SparkContext context, String address) {
        super(scheduler, context.env().rpcEnv());
        this.scheduler = scheduler;
        this.address = address;
        this.task = new ExecutorTask(context);
        this.api = new SchedulerApi(
            address, new SignIn(context.conf()), task.framework(), this::receive);
        this.wanted =
            SchedulerBackendUtils.getInitialTargetExecutorNumber(conf(), EXECUTORS_DEFAULT);
    }

    @Override
    public void start() {
        super.start();
        api.start();
        try {
            if (!registered.await(REGISTRATION_PATIENCE_S, TimeUnit.SECONDS)) {
                error = "no allocator takes the application: " + api.fault();
            }
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
        }
        if (error != null) {
            stop();
            throw new IllegalStateException("Headroom: " + error);
        }
    }

    @Override
    public void stop() {
        super.stop();
        api.stop();
    }

    @Override
    public String applicationId() {
        return applicationId != null ? applicationId : super.applicationId();
    }

    /** Dynamic allocation says how many executors it wants in all. */
    @Override
    public synchronized Future<Object> doRequestTotalExecutors(
        scala.collection.immutable.Map<ResourceProfile, Object> totals) {
        int total = 0;
        for (Object one : CollectionConverters.asJava(totals).values()) {
            total += (Integer) one;
        }
        boolean more = total > wanted;
        wanted = total;
        if (more) {
            api.call(SchedulerApi.type("REVIVE"));
        }
        return Future.successful(true);
    }

    @Override
    public synchronized Future<Object> doKillExecutors(Seq<String> ids) {
        for (String id : CollectionConverters.asJava(ids)) {
            if (executors.containsKey(id)) {
                killed.add(id);
                kill(id);
            }
        }
        return Future.successful(true);
    }

    private void kill(String id) {
        ObjectNode kill = SchedulerApi.type("KILL");
        kill.putObject("kill").putObject("task_id").put("value", id);
        api.call(kill);
    }

    private synchronized void receive(JsonNode event) {
        switch (event.path("type").asText()) {
            case "SUBSCRIBED" -> subscribed(event.path("subscribed"));
            case "OFFERS" -> event.path("offers").path("offers").forEach(this::offered);
            case "UPDATE" -> updated(event.path("update").path("status"));
            case "ERROR" -> fail(event.path("error").path("message").asText());
            default -> { }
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
        killed.forEach(this::kill);
    }

    private void fail(String message) {
        error = message;
        if (registered.getCount() > 0) {
            registered.countDown();
        } else {
            scheduler.error("Headroom: " + message);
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
        while (executors.size() < wanted && offered.has(task)) {
            String id = Integer.toString(++launched);
            tasks.add(task.on(offered, id, applicationId));
            executors.put(id, offer.path("agent_id"));
        }
        if (!tasks.isEmpty()) {
            body.putArray("operations").add(launch);
        }
        api.call(accept);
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
        String reason = state + " " + status.path("message").asText();
        removeExecutor(id, new ExecutorProcessLost(reason, Option.empty(), failed));
        failures = failed ? failures + 1 : 0;
        if (failures == FAILURES_MAX) {
            fail(FAILURES_MAX + " executors failed in a row, the last one with " + reason);
        } else if (executors.size() < wanted) {
            api.call(SchedulerApi.type("REVIVE"));
        }
    }
}
