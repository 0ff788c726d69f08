package headroom;

import org.apache.spark.ExecutorLostFailure;
import org.apache.spark.SparkContext;
import org.apache.spark.TaskFailedReason;
import org.apache.spark.TaskResultLost$;
import org.apache.spark.scheduler.TaskSchedulerImpl;
import org.apache.spark.scheduler.TaskSetManager;
import org.apache.spark.scheduler.cluster.CoarseGrainedSchedulerBackend;
import scala.Enumeration;
import scala.Option;

/** Spark's scheduler, but a task is not to blame if its executor is preempted before the driver has fetched its result. */
final class HeadroomScheduler extends TaskSchedulerImpl {
    HeadroomScheduler(SparkContext context) {
        super(context);
    }

    @Override
    public synchronized void handleFailedTask(
        TaskSetManager tasks, long taskId, Enumeration.Value state, TaskFailedReason reason) {
        TaskFailedReason counted = reason;
        if (reason == TaskResultLost$.MODULE$) {
            String executor = tasks.taskInfos().apply(taskId).executorId();
            if (!((CoarseGrainedSchedulerBackend) backend()).isExecutorActive(executor)) {
                counted = new ExecutorLostFailure(executor, false, Option.apply("it is gone with the task's result"));
            }
        }
        super.handleFailedTask(tasks, taskId, state, counted);
    }
}
