package headroom;

import java.lang.instrument.Instrumentation;
import java.security.SecureRandom;
import java.util.Base64;

/**
 * Runs before Spark starts, if {@code headroom spark-submit} loads the plug-in as a Java agent. In the driver it sets
 * defaults. Spark reads system properties first, so all of the user's settings count more.
 */
public final class Agent {
    private static final int SECRET_BYTES = 32;

    private Agent() { }

    public static void premain(String arguments, Instrumentation instrumentation) {
        if ("executor".equals(arguments)) {
            instrumentation.addTransformer(new CommitterHook());
            return;
        }
        // Made here, it is on no command line and in no file. Spark hides it in its UI and event log because of its name.
        byte[] secret = new byte[SECRET_BYTES];
        new SecureRandom().nextBytes(secret);
        setDefault("spark.authenticate", "true");
        setDefault("spark.authenticate.secret", Base64.getEncoder().encodeToString(secret));
        // Spark would log an event that a listener is slow to process with all of a job's settings, the secret among them.
        setDefault("spark.scheduler.listenerbus.logSlowEvent", "false");
        // The UI asks nobody who they are.
        setDefault("spark.ui.killEnabled", "false");
    }

    private static void setDefault(String name, String value) {
        System.getProperties().putIfAbsent(name, value);
    }
}
