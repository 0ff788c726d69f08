package headroom;

import org.apache.spark.SparkContext;
import org.apache.spark.scheduler.ExternalClusterManager;
import org.apache.spark.scheduler.SchedulerBackend;
import org.apache.spark.scheduler.TaskScheduler;
import org.apache.spark.scheduler.TaskSchedulerImpl;

/**
 * Makes {@code spark+headroom://HOST:PORT} a master of Spark, and {@code spark+headroom://} for a user who is signed in.
 * spark-submit accepts only masters that begin with a word it knows, and {@code spark} is one.
 */
public final class HeadroomClusterManager implements ExternalClusterManager {
    private static final String SCHEME = "spark+headroom://";

    @Override
    public boolean canCreate(String master) {
        return master.startsWith(SCHEME);
    }

    @Override
    public TaskScheduler createTaskScheduler(SparkContext context, String master) {
        return new HeadroomScheduler(context);
    }

    @Override
    public SchedulerBackend createSchedulerBackend(
        SparkContext context, String master, TaskScheduler scheduler) {
        String address = master.substring(SCHEME.length());
        return new HeadroomBackend((TaskSchedulerImpl) scheduler, context, address);
    }

    @Override
    public void initialize(TaskScheduler scheduler, SchedulerBackend backend) {
        ((TaskSchedulerImpl) scheduler).initialize(backend);
    }
}
