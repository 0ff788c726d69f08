# Starts a NodeManager with the Java and the Hadoop of the task's archives or image. It gets the arguments.
#
# HEADROOM_JAR_FOLDERS  the folders of a distribution that have jars
# HEADROOM_NEEDED_JARS  the jars without which NodeManager or containers would fail
# HEADROOM_TRACKERS     where the ResourceManagers listen, as HOST:PORT
# HEADROOM_JOBS_JAVA    the values of JAVA_HOME that the team's configuration gives to containers

fail() {
    echo "cannot start a NodeManager: $*" >&2
    exit 1
}

# The directory above the one that has a program of the PATH.
home_of() {
    program=$(command -v "$1") && program=$(readlink -f "$program") && echo "${program%/bin/*}"
}

# Whether the Hadoop in $1 has the jar $2.
has_jar() {
    for folder in . $HEADROOM_JAR_FOLDERS; do
        for jar in "$1/$folder/$2"-[0-9]*.jar; do
            [ ! -f "$jar" ] || return 0
        done
    done
    return 1
}

sandbox=$MESOS_SANDBOX

java=
for home in "$sandbox"/* "$sandbox"/*/* "${JAVA_HOME-}" "$(home_of java)"; do
    if [ -n "$home" ] && [ -x "$home/bin/java" ]; then
        java=$home
        break
    fi
done
[ -n "$java" ] || fail "there is no Java: no archive has bin/java, and neither JAVA_HOME nor PATH leads to one"

hadoop=
for home in "$sandbox"/* "$sandbox"/*/* "${HADOOP_HOME-}" "$(home_of hadoop)" /opt/hadoop /usr/local/hadoop; do
    if [ -n "$home" ] && has_jar "$home" hadoop-common; then
        hadoop=$home
        break
    fi
done
[ -n "$hadoop" ] ||
    fail "there is no Hadoop: no archive has one, and none is in HADOOP_HOME, PATH, /opt/hadoop or /usr/local/hadoop"
for name in $HEADROOM_NEEDED_JARS; do
    has_jar "$hadoop" "$name" || fail "the Hadoop in $hadoop has no $name jar"
done

[ -x /bin/bash ] || fail "there is no /bin/bash, with which YARN starts containers"

# The task may change the files of an image, but not those of a node.
for home in $HEADROOM_JOBS_JAVA; do
    if [ -n "${HEADROOM_IMAGE_VARIABLES+set}" ] && [ ! -e "$home" ]; then
        mkdir -p "${home%/*}/" && ln -s "$java" "$home"
    fi
    [ -x "$home/bin/java" ] ||
        fail "the configuration gives containers JAVA_HOME=$home, which this node lacks; use an image, or remove that"
done

# Without this, the NodeManager would try for a quarter of an hour.
problem=
for tracker in $HEADROOM_TRACKERS; do
    if said=$(timeout 10 /bin/bash -c ': > "/dev/tcp/${0%:*}/${0##*:}"' "$tracker" 2>&1) || [ $? = 127 ]; then
        problem=
        break
    fi
    said=$(echo "$said" | head -n 1)
    said=${said##*: }
    problem="$problem $tracker (${said:-no answer})"
done
[ -z "$problem" ] || fail "this node does not reach the ResourceManager at$problem"

export JAVA_HOME="$java" HADOOP_CONF_DIR="$sandbox/headroom-node-conf" HADOOP_HOME="$hadoop"
export HADOOP_COMMON_HOME="$hadoop" HADOOP_HDFS_HOME="$hadoop" HADOOP_YARN_HOME="$hadoop" HADOOP_MAPRED_HOME="$hadoop"
classpath=$HADOOP_CONF_DIR:$hadoop/*
for folder in $HEADROOM_JAR_FOLDERS; do
    [ ! -d "$hadoop/$folder" ] || classpath=$classpath:$hadoop/$folder/*
done

# Java 8 does not know --add-opens. A job's classpath may name the team's own paths, so containers get ours behind it.
exec "$java/bin/java" -XX:+IgnoreUnrecognizedVMOptions --add-opens=java.base/java.lang=ALL-UNNAMED -Xmx256m \
    -Djava.library.path="$hadoop/lib/native" -Djava.net.preferIPv4Stack=true -cp "$classpath" \
    org.apache.hadoop.yarn.server.nodemanager.NodeManager -D yarn.nodemanager.admin-env.CLASSPATH="$classpath" "$@"
