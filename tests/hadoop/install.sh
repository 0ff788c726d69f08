#!/usr/bin/env bash
# Makes what a team has, in the current directory:
#
#   hadoop, java           Hadoop with HDFS from Maven Central, laid out as a distribution, and a Java that can be moved
#   hadoop.tar, java.tar   the same as archives
#   oci                    the images `hadoop`, `no-java` and `no-hadoop`
set -eu
version=3.4.2
{
    echo '<project><modelVersion>4.0.0</modelVersion><groupId>headroom</groupId><artifactId>team</artifactId>'
    echo '<version>1</version><packaging>pom</packaging><dependencies>'
    for part in common hdfs hdfs-client yarn-server-{resourcemanager,nodemanager,timelineservice} \
        mapreduce-client-{app,shuffle,jobclient} mapreduce-examples; do
        echo "<dependency><groupId>org.apache.hadoop</groupId><artifactId>hadoop-$part</artifactId>"
        echo "<version>$version</version></dependency>"
    done
    echo '</dependencies></project>'
} > pom.xml
mvn -B -C -q org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DincludeScope=runtime \
    -Dmaven.repo.local="$PWD/repository" -DoutputDirectory="$PWD/hadoop/share/hadoop/common/lib"

# The tests start many short JVMs on few CPUs.
jlink --output java --no-man-pages --no-header-files --add-options=' -XX:TieredStopAtLevel=1 -XX:+UseSerialGC' \
    --add-modules java.se,jdk.unsupported,jdk.security.auth,jdk.management,jdk.naming.dns,jdk.crypto.ec,jdk.httpserver
java/bin/java -Xshare:dump > /dev/null

mkdir -p base/bin
cp /bin/busybox /bin/bash /usr/bin/getconf base/bin
(cd base/bin; ./busybox --list | grep -vx -e busybox -e bash | xargs -n1 ln -s busybox)
ldd /bin/bash java/bin/java java/lib/lib{java,net,nio,zip}.so java/lib/server/libjvm.so |
    grep -o '\s/\(usr/\)\?lib[^ ]*' | sort -u | xargs cp -L --parents -t base
tar -cf base.tar -C base .
umoci init --layout oci
for part in hadoop java; do
    tar -cf $part.tar $part
    tar -cf $part-layer.tar --transform 's,^,opt/,S' $part
done
umoci new --image oci:base
umoci raw add-layer --image oci:base base.tar
umoci config --image oci:base --config.env PATH=/opt/java/bin:/bin --config.entrypoint /bin/false
umoci raw add-layer --image oci:base --tag no-hadoop java-layer.tar
umoci raw add-layer --image oci:base --tag no-java hadoop-layer.tar
umoci raw add-layer --image oci:no-hadoop --tag hadoop hadoop-layer.tar
chmod -R a+rX .
rm -r repository base base.tar ./*-layer.tar
