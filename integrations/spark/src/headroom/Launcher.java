package headroom;

/** Keeps as many executors running as Spark wants. Spark calls it under locks, so only start and stop may wait. */
interface Launcher {
    /** What becomes of the executors. */
    interface Listener {
        /** @param hasFailed whether the application is to blame */
        void exited(String id, String message, boolean hasFailed);

        /** No further executor will start. */
        void fail(String message);
    }

    /** @throws IllegalStateException if the cluster does not take the application */
    void start(int executors);

    /** Ends all executors. Spark has told those that it knows to exit. */
    void stop();

    /** Null if the cluster gives it none. */
    String applicationId();

    /** Sets the number of executors. A lower one kills none that Spark knows. */
    void request(int executors);

    /** The executor has reached the driver. */
    default void registered(String id) { }

    void kill(String id);

    /** Spark has told the executor to exit. It is killed if it does not. */
    default void release(String id) {
        kill(id);
    }
}
