package headroom;

import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.StringJoiner;
import java.util.TreeMap;
import org.apache.spark.SparkConf;
import org.apache.spark.SparkContext;
import org.apache.spark.scheduler.cluster.CoarseGrainedSchedulerBackend;
import scala.Tuple2;
import scala.jdk.javaapi.CollectionConverters;

/** What an executor is: its resources, command and environment, from the application's settings. */
final class ExecutorTask {
    private static final int OVERHEAD_MIN_MIB = 384;

    final int cores;
    final long memoryMib;
    private final SparkContext context;
    private final SparkConf conf;
    private final String user = System.getProperty("user.name");

    ExecutorTask(SparkContext context) {
        this.context = context;
        this.conf = context.conf();
        this.cores = conf.getInt("spark.executor.cores", 1);
        long heapMib = context.executorMemory();
        double factor = Double.parseDouble(conf.get("spark.executor.memoryOverheadFactor", "0.1"));
        long overheadMib = Math.max((long) (factor * heapMib), OVERHEAD_MIN_MIB);
        this.memoryMib = heapMib
            + conf.getSizeAsMb("spark.executor.memoryOverhead", overheadMib + "m")
            + conf.getSizeAsMb("spark.executor.pyspark.memory", "0");
    }

    /** The application as the allocator sees it. */
    ObjectNode framework() {
        ObjectNode framework = SchedulerApi.JSON.createObjectNode()
            .put("user", user)
            .put("name", context.appName())
            .put("role", conf.get("spark.headroom.role", "*"))
            .put("failover_timeout", 60.0);
        if (conf.getBoolean("spark.headroom.lent", false)) {
            framework.putArray("capabilities").addObject().put("type", "REVOCABLE_RESOURCES");
        }
        return framework;
    }

    /** The executor with this id on an offer, as a TaskInfo. */
    ObjectNode on(Offered offered, String id, String applicationId) {
        ObjectNode task = SchedulerApi.JSON.createObjectNode();
        task.put("name", context.appName() + " " + id).putObject("task_id").put("value", id);
        task.set("agent_id", offered.offer.path("agent_id"));
        ArrayNode resources = task.putArray("resources");
        offered.take("cpus", cores, resources);
        offered.take("mem", memoryMib, resources);
        String home = conf.get("spark.headroom.executor.home", System.getenv("SPARK_HOME"));
        ObjectNode command = task.putObject("command");
        command.put("shell", false).put("value", home + "/bin/spark-class");
        ArrayNode arguments = command.putArray("arguments").add("spark-class");
        arguments.add("org.apache.spark.executor.CoarseGrainedExecutorBackend");
        arguments.add("--driver-url").add(driverUrl()).add("--executor-id").add(id);
        arguments.add("--hostname").add(offered.offer.path("hostname").asText());
        arguments.add("--cores").add(Integer.toString(cores));
        arguments.add("--app-id").add(applicationId);
        ArrayNode variables = command.putObject("environment").putArray("variables");
        environment().forEach((name, value) ->
            variables.addObject().put("name", name).put("value", value));
        return task;
    }

    private String driverUrl() {
        String driver = conf.get("spark.driver.host") + ":" + conf.get("spark.driver.port");
        return "spark://" + CoarseGrainedSchedulerBackend.ENDPOINT_NAME() + "@" + driver;
    }

    private TreeMap<String, String> environment() {
        var variables = new TreeMap<>(CollectionConverters.asJava(context.executorEnvs()));
        variables.put("SPARK_EXECUTOR_MEMORY", context.executorMemory() + "m");
        variables.put("SPARK_USER", user);
        StringJoiner options = new StringJoiner(" ");
        options.add(conf.get("spark.executor.defaultJavaOptions", ""));
        options.add(conf.get("spark.executor.extraJavaOptions", ""));
        for (Tuple2<String, String> setting : conf.getAll()) {
            if (SparkConf.isExecutorStartupConf(setting._1())) {
                options.add("\"-D" + setting._1() + "=" + setting._2() + "\"");
            }
        }
        variables.put("SPARK_EXECUTOR_OPTS", options.toString().trim());
        return variables;
    }
}
