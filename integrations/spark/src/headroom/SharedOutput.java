package headroom;

import java.io.File;
import java.io.IOException;
import java.lang.management.ManagementFactory;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.mapreduce.lib.output.FileOutputCommitter;
import org.apache.spark.SparkEnv;

/**
 * Fails a task whose output the driver would not see. The driver creates {@code OUTPUT/_temporary}, tasks write below
 * it, and the driver moves what it finds there. If they share no file system, it finds nothing and reports a success.
 */
public final class SharedOutput {
    private static final String SETTING = "spark.headroom.checkOutput";
    private static final String PROTOCOL = "org.apache.spark.internal.io.HadoopMapReduceCommitProtocol";

    private SharedOutput() { }

    public static void check(FileOutputCommitter committer) throws IOException {
        Path path = committer.getOutputPath();
        if (path == null || !"file".equals(path.toUri().getScheme()) || !isCalledBySpark()) {
            return;
        }
        File output = new File(path.toUri().getPath());
        if (isShared(output) || !SparkEnv.get().conf().getBoolean(SETTING, true)) {
            return;
        }
        // NFS caches that a name is missing, until its directory is opened.
        for (File directory = output; directory != null; directory = directory.getParentFile()) {
            directory.list();
        }
        if (!isShared(output)) {
            throw new IOException("Headroom: this executor does not see the driver's " + output
                + ", so what it writes there would be lost; write to a file system or store that all nodes share");
        }
    }

    /** Code that runs a committer itself may never create the directory. */
    private static boolean isCalledBySpark() {
        return StackWalker.getInstance().walk(frames -> frames.anyMatch(it -> it.getClassName().equals(PROTOCOL)));
    }

    private static boolean isShared(File output) {
        // Another job that appends to the same output deletes the directory at its success.
        return new File(output, FileOutputCommitter.PENDING_DIR_NAME).exists()
            || new File(output, FileOutputCommitter.SUCCEEDED_FILE_NAME).lastModified()
                > ManagementFactory.getRuntimeMXBean().getStartTime();
    }
}
