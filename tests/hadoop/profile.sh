# The configuration and the commands of a team's Hadoop, whose daemons run on the machine `allocator`.
export JAVA_HOME=/usr/local/src/hadoop/java HADOOP_CONF_DIR=/mnt/team-conf

# site FILE NAME=VALUE...
site() {
    {
        echo '<configuration>'
        for pair in "${@:2}"; do
            echo "<property><name>${pair%%=*}</name><value>${pair#*=}</value></property>"
        done
        echo '</configuration>'
    } > "$HADOOP_CONF_DIR/$1"
}

# configure [NAME=VALUE...]
# As in real folders, much of it holds only on the team's own servers: they alone have /srv/team.
configure() {
    local team=/srv/team
    local jars="$team/hadoop/share/hadoop/common/lib/*"
    # Maven's jars lack the web pages of HDFS, whose folders its daemons look for in the classpath.
    install -d "$HADOOP_CONF_DIR"/webapps/{hdfs,datanode,static}
    install -d -o eve $team
    ln -sfn /usr/local/src/hadoop/hadoop $team/hadoop
    printf '#!/bin/sh\nfor host; do echo /rack1; done\n' > $team/topology.sh
    printf '#!/bin/sh\n' > $team/health.sh
    chmod +x $team/*.sh
    site core-site.xml fs.defaultFS=hdfs://allocator:8020 hadoop.tmp.dir=$team/tmp \
        net.topology.script.file.name=$team/topology.sh
    site hdfs-site.xml dfs.replication=1 dfs.permissions.enabled=false dfs.namenode.safemode.extension=0
    # The masters' share is counted on the team's own nodes, and an unmanaged master takes from it too.
    site yarn-site.xml yarn.resourcemanager.hostname=allocator yarn.resourcemanager.connect.retry-interval.ms=1000 \
        yarn.application.classpath="\$HADOOP_CONF_DIR,$jars" yarn.scheduler.minimum-allocation-mb=512 \
        yarn.scheduler.capacity.root.queues=default yarn.scheduler.capacity.root.default.capacity=100 \
        yarn.scheduler.capacity.maximum-am-resource-percent=2 yarn.client.nodemanager-connect.max-wait-ms=20000 \
        yarn.node-labels.enabled=true yarn.node-labels.configuration-type=distributed \
        yarn.node-labels.fs-store.root-dir=file://$team/labels \
        yarn.nodemanager.address=0.0.0.0:8041 yarn.nodemanager.aux-services=mapreduce_shuffle \
        yarn.nodemanager.local-dirs=$team/local yarn.nodemanager.log-dirs=$team/logs \
        yarn.nodemanager.recovery.dir=$team/recovery yarn.nodemanager.health-checker.script.path=$team/health.sh \
        yarn.nodemanager.resource.memory-mb=1024 yarn.nodemanager.env-whitelist=JAVA_HOME,HADOOP_CONF_DIR \
        yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage=99 "$@"
    site mapred-site.xml mapreduce.framework.name=yarn mapreduce.application.classpath="\$HADOOP_CONF_DIR,$jars" \
        mapreduce.shuffle.port=13562 mapreduce.task.io.sort.mb=16 yarn.app.mapreduce.am.command-opts=-Xmx256m \
        yarn.app.mapreduce.am.resource.mb=512 mapreduce.map.memory.mb=512 mapreduce.reduce.memory.mb=512 \
        mapreduce.map.speculative=false mapreduce.reduce.speculative=false
    echo "export JAVA_HOME=$team/java" > "$HADOOP_CONF_DIR/hadoop-env.sh"
    install -m 600 /dev/null "$HADOOP_CONF_DIR/ssl-server.xml"
    printf 'log4j.%s\n' rootLogger=INFO,e appender.e=org.apache.log4j.ConsoleAppender appender.e.target=System.err \
        appender.e.layout=org.apache.log4j.PatternLayout 'appender.e.layout.ConversionPattern=%d %p %c{1}: %m%n' \
        > "$HADOOP_CONF_DIR/log4j.properties"
}

# hadoop CLASS [ARGUMENT...]; with launch=exec, Java replaces the shell.
hadoop() {
    ${launch-} "$JAVA_HOME/bin/java" --add-opens=java.base/java.lang=ALL-UNNAMED -Xmx256m \
        -cp "$HADOOP_CONF_DIR:/srv/team/hadoop/share/hadoop/common/lib/*" "org.apache.hadoop.$1" "${@:2}"
}

namenode() { hadoop hdfs.server.namenode.NameNode "$@"; }
datanode() { hadoop hdfs.server.datanode.DataNode; }
resourcemanager() { hadoop yarn.server.resourcemanager.ResourceManager "$@"; }
nodemanager() { hadoop yarn.server.nodemanager.NodeManager "$@"; }
rmadmin() { hadoop yarn.client.cli.RMAdminCLI "$@"; }
dfs() { hadoop fs.FsShell "$@"; }
example() { hadoop examples.ExampleDriver "$@"; }
