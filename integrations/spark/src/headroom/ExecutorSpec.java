package headroom;

import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.TreeMap;
import org.apache.spark.SparkConf;
import org.apache.spark.SparkContext;
import org.apache.spark.scheduler.cluster.CoarseGrainedSchedulerBackend;
import org.apache.spark.util.Utils;
import scala.Tuple2;

/** What an executor is: its resources, command and environment, from the application's settings. */
final class ExecutorSpec {
    static final String GPUS = "spark.executor.resource.gpu.amount";
    private static final long MIB = 1 << 20;

    final int cores;
    final long memoryMib;
    final int gpus;
    final SparkConf conf;
    final String user = System.getProperty("user.name");
    private final SparkContext context;

    /** @throws IllegalArgumentException if the settings ask for what no executor can get */
    ExecutorSpec(SparkContext context) {
        this.context = context;
        this.conf = context.conf();
        this.cores = conf.getInt("spark.executor.cores", 1);
        this.memoryMib = memoryMib(conf, context.executorMemory());
        this.gpus = conf.getInt(GPUS, 0);
        for (Tuple2<String, String> setting : conf.getAll()) {
            String name = setting._1();
            if (name.startsWith("spark.executor.resource.") && name.endsWith(".amount") && !name.equals(GPUS)) {
                throw new IllegalArgumentException(
                    name + " is set, but Headroom has no other resource for Spark than gpu; remove it");
            }
        }
    }

    /** The sum that Spark's ResourceProfile makes for YARN and Kubernetes. Its method differs between releases. */
    private static long memoryMib(SparkConf conf, long heapMib) {
        double factor = conf.getDouble("spark.executor.memoryOverheadFactor", 0.1);
        long minOverheadMib = conf.getSizeAsMb("spark.executor.minMemoryOverhead", "384m");
        long defaultOverheadMib = Math.max((long) (factor * heapMib), minOverheadMib);
        long overheadMib = conf.getSizeAsMb("spark.executor.memoryOverhead", defaultOverheadMib + "m");
        // Only this size is in bytes if it has no unit.
        long offHeapMib = conf.getBoolean("spark.memory.offHeap.enabled", false)
            ? conf.getSizeAsBytes("spark.memory.offHeap.size", "0") / MIB
            : 0;
        return heapMib + overheadMib + offHeapMib + conf.getSizeAsMb("spark.executor.pyspark.memory", "0");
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
            "--app-id", applicationId());
    }

    private String applicationId() {
        return context.schedulerBackend().applicationId();
    }

    Map<String, String> environment(String id) {
        var variables = new TreeMap<String, String>();
        for (var all = context.executorEnvs().iterator(); all.hasNext();) {
            Tuple2<String, String> variable = all.next();
            variables.put(variable._1(), variable._2());
        }
        variables.put("SPARK_EXECUTOR_MEMORY", context.executorMemory() + "m");
        variables.put("SPARK_USER", context.sparkUser());
        if (conf.contains("spark.executor.extraClassPath")) {
            variables.put("SPARK_EXECUTOR_CLASSPATH", conf.get("spark.executor.extraClassPath"));
        }
        var security = context.env().securityManager();
        if (security.isAuthenticationEnabled()) {
            // Other users of a node can read a command line, but not an environment.
            variables.put("_SPARK_AUTH_SECRET", security.getSecretKey());
        }
        StringJoiner options = new StringJoiner(" ");
        if (conf.getBoolean("spark.executor.limitActiveProcessorCount.enabled", false)) {
            options.add("-XX:ActiveProcessorCount=" + cores);
        }
        for (String setting : List.of("spark.executor.defaultJavaOptions", "spark.executor.extraJavaOptions")) {
            options.add(Utils.substituteAppNExecIds(conf.get(setting, ""), applicationId(), id));
        }
        for (Tuple2<String, String> setting : conf.getAll()) {
            if (SparkConf.isExecutorStartupConf(setting._1())) {
                options.add("\"-D" + setting._1() + "=" + setting._2() + "\"");
            }
        }
        variables.put("SPARK_EXECUTOR_OPTS", options.toString().trim());
        return variables;
    }
}
