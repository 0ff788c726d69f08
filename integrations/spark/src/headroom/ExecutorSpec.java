package headroom;

import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.TreeMap;
import org.apache.spark.SparkConf;
import org.apache.spark.SparkContext;
import org.apache.spark.scheduler.cluster.CoarseGrainedSchedulerBackend;
import scala.Tuple2;

/** What an executor is: its resources, command and environment, from the application's settings. */
final class ExecutorSpec {
    private static final int OVERHEAD_MIN_MIB = 384;

    final int cores;
    final long memoryMib;
    final SparkConf conf;
    final String user = System.getProperty("user.name");
    private final SparkContext context;

    ExecutorSpec(SparkContext context) {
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

    String applicationName() {
        return context.appName();
    }

    String role() {
        return conf.get("spark.headroom.role", "*");
    }

    boolean isLent() {
        return conf.getBoolean("spark.headroom.lent", false);
    }

    String sparkHome(String otherwise) {
        return conf.get("spark.headroom.executor.home", otherwise);
    }

    /** Null if there is none. */
    String libraryPath() {
        return conf.get("spark.executor.extraLibraryPath", null);
    }

    String driverAddress() {
        return conf.get("spark.driver.host") + ":" + conf.get("spark.driver.port");
    }

    /** For spark-class, without the executor's host name. */
    List<String> arguments(String id) {
        return List.of(
            "org.apache.spark.executor.CoarseGrainedExecutorBackend",
            "--driver-url", "spark://" + CoarseGrainedSchedulerBackend.ENDPOINT_NAME() + "@" + driverAddress(),
            "--executor-id", id,
            "--cores", Integer.toString(cores),
            "--app-id", context.schedulerBackend().applicationId());
    }

    Map<String, String> environment() {
        var variables = new TreeMap<String, String>();
        for (var all = context.executorEnvs().iterator(); all.hasNext();) {
            Tuple2<String, String> variable = all.next();
            variables.put(variable._1(), variable._2());
        }
        variables.put("SPARK_EXECUTOR_MEMORY", context.executorMemory() + "m");
        variables.put("SPARK_USER", user);
        if (conf.contains("spark.executor.extraClassPath")) {
            variables.put("SPARK_EXECUTOR_CLASSPATH", conf.get("spark.executor.extraClassPath"));
        }
        var security = context.env().securityManager();
        if (security.isAuthenticationEnabled()) {
            // Other users of a node can read a command line, but not an environment.
            variables.put("_SPARK_AUTH_SECRET", security.getSecretKey());
        }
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
