package headroom;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import org.apache.spark.SparkContext;
import org.apache.spark.resource.ResourceProfile;
import org.apache.spark.rpc.RpcAddress;
import org.apache.spark.scheduler.ExecutorKilled$;
import org.apache.spark.scheduler.ExecutorProcessLost;
import org.apache.spark.scheduler.SparkListener;
import org.apache.spark.scheduler.SparkListenerExecutorAdded;
import org.apache.spark.scheduler.TaskSchedulerImpl;
import org.apache.spark.scheduler.cluster.CoarseGrainedSchedulerBackend;
import org.apache.spark.scheduler.cluster.SchedulerBackendUtils;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;
import scala.Option;
import scala.concurrent.Future;

/**
 * Tells a launcher what Spark wants, and Spark what has become of its executors. It uses only what Spark 3.5 with Scala
 * 2.12 and Spark 4 with Scala 2.13 have in common.
 */
final class HeadroomBackend extends CoarseGrainedSchedulerBackend implements Launcher.Listener {
    private static final Logger LOG = LoggerFactory.getLogger(HeadroomBackend.class);
    private static final int DEFAULT_EXECUTORS = 2;
    /** So many executors in a row may fail before the application does. */
    private static final int MAX_FAILURES = 10;
    /** How long the tasks of a disconnected executor wait for the cause. */
    private static final long EXIT_TIMEOUT_S = 30;
    /** Spark checks every 15 s, unless it is set otherwise. */
    private static final long BARRIER_TIMEOUT_S = 120;

    private final SparkContext context;
    private final TaskSchedulerImpl scheduler;
    private final Launcher launcher;
    private final int initialExecutors;
    private final AtomicInteger failures = new AtomicInteger();
    private final AtomicBoolean isStopping = new AtomicBoolean();

    /** @param addresses of the allocators; empty for those of the user's sign-in */
    HeadroomBackend(TaskSchedulerImpl scheduler, SparkContext context, String addresses) {
        super(scheduler, context.env().rpcEnv());
        this.context = context;
        this.scheduler = scheduler;
        // Executors of one node may not see each other's files.
        conf().setIfMissing("spark.shuffle.readHostLocalDisk", "false");
        // Each preemption can cost a stage one attempt, and Spark's default is 4.
        conf().setIfMissing("spark.stage.maxConsecutiveAttempts", "20");
        ExecutorSpec spec = new ExecutorSpec(context);
        int executors = DEFAULT_EXECUTORS;
        if (addresses.isEmpty()) {
            this.launcher = new ExecutorJobs(spec, this);
            executors = Math.max(1, conf().getInt("spark.cores.max", executors * spec.cores) / spec.cores);
        } else {
            this.launcher = new ExecutorTasks(spec, this, addresses);
        }
        this.initialExecutors = SchedulerBackendUtils.getInitialTargetExecutorNumber(conf(), executors);
    }

    @Override
    public void start() {
        super.start();
        context.addSparkListener(new SparkListener() {
            @Override
            public void onExecutorAdded(SparkListenerExecutorAdded added) {
                failures.set(0);
                launcher.registered(added.executorId());
            }
        });
        try {
            launcher.start(initialExecutors);
        } catch (IllegalStateException error) {
            stop();
            throw error;
        }
    }

    @Override
    public void stop() {
        isStopping.set(true);
        try {
            super.stop();
        } finally {
            launcher.stop();
        }
    }

    @Override
    public String applicationId() {
        String id = launcher.applicationId();
        return id != null ? id : super.applicationId();
    }

    /** Dynamic allocation says how many executors it wants in all. */
    @Override
    public Future<Object> doRequestTotalExecutors(scala.collection.immutable.Map<ResourceProfile, Object> totals) {
        int total = 0;
        for (var counts = totals.valuesIterator(); counts.hasNext();) {
            total += (Integer) counts.next();
        }
        launcher.request(total);
        return Future.successful(true);
    }

    /** Overrides Spark's method with Scala 2.12. */
    public Future<Object> doKillExecutors(scala.collection.Seq<String> ids) {
        for (var all = ids.iterator(); all.hasNext();) {
            String id = all.next();
            if (scheduler.isExecutorBusy(id)) {
                launcher.kill(id);
            } else {
                // This tells it to exit, so that its job succeeds.
                removeExecutor(id, ExecutorKilled$.MODULE$);
                launcher.release(id);
            }
        }
        return Future.successful(true);
    }

    /** Overrides it with Scala 2.13. */
    public Future<Object> doKillExecutors(scala.collection.immutable.Seq<String> ids) {
        return doKillExecutors((scala.collection.Seq<String>) ids);
    }

    @Override
    public DriverEndpoint createDriverEndpoint() {
        return new DriverEndpoint() {
            /** Spark would blame the executor's tasks at once. Only its exit tells whether it was preempted. */
            @Override
            public void onDisconnected(RpcAddress address) {
                Option<String> id = addressToExecutorId().get(address);
                if (id.isDefined() && disableExecutor(id.get())) {
                    CompletableFuture.delayedExecutor(EXIT_TIMEOUT_S, TimeUnit.SECONDS)
                        .execute(() -> abandon(id.get()));
                }
            }
        };
    }

    /** Its node or the allocator is away, which is not the application's doing. */
    private void abandon(String id) {
        if (!isStopping.get() && getExecutorIds().contains(id)) {
            launcher.kill(id);
            remove(id, "it has disconnected, and its node has not reported why", false);
        }
    }

    private void remove(String id, String message, boolean hasFailed) {
        removeExecutor(id, new ExecutorProcessLost(message, Option.empty(), hasFailed));
    }

    @Override
    public void exited(String id, String message, boolean hasFailed) {
        if (isStopping.get()) {
            return;
        }
        LOG.warn("Executor {} is gone: {}", id, message);
        remove(id, message, hasFailed);
        if (hasFailed && failures.incrementAndGet() == MAX_FAILURES) {
            fail(MAX_FAILURES + " executors failed in a row, the last one with " + message);
        }
    }

    /** Fails the running jobs and stops the context, so that later ones fail too. */
    @Override
    public void fail(String message) {
        if (isStopping.getAndSet(true)) {
            return;
        }
        LOG.error("Headroom: {}", message);
        // The application's own stack traces would bury the cause.
        Runtime.getRuntime().addShutdownHook(new Thread(() -> System.err.println("headroom: " + message)));
        SchedulerApi.daemon(() -> {
            try {
                scheduler.error("Headroom: " + message);
            } catch (Exception noJobRuns) {
                LOG.debug("no job was running", noJobRuns);
            }
            failBarrierJobs();
            context.stop();
        }).start();
    }

    /** A stopped context never answers a barrier job that waits for slots. So its next check has to be its last. */
    private void failBarrierJobs() {
        if (context.dagScheduler() == null) {
            return;
        }
        var checks = context.dagScheduler().barrierJobIdToNumTasksCheckFailures();
        long deadlineNs = System.nanoTime() + TimeUnit.SECONDS.toNanos(BARRIER_TIMEOUT_S);
        while (!checks.isEmpty() && System.nanoTime() - deadlineNs < 0) {
            checks.replaceAll((job, count) -> Integer.MAX_VALUE / 2);
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(100));
        }
    }
}
