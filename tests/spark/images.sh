#!/usr/bin/env bash
# Arguments: SPARK_HOME, JAVA_HOME and the library of Python. Makes images of them, and pushes them to this machine's
# registry. Their layers are not compressed, which would take longer than the tests.
#
#   spark          Spark, Java and Python
#   without-java   the same without Java
#   without-glibc  only a static BusyBox
#   other-spark    Java, and a directory that has only the name of another Spark's jar
set -euo pipefail
spark=$1 java=$2 python=$3
mkdir -p spark-images/blobs/sha256 && cd spark-images

# blob TYPE < CONTENT: prints its descriptor.
blob() {
    cat > new
    local sum size
    sum=$(openssl dgst -sha256 -r new | cut -c-64) size=$(stat -c %s new)
    mv new "blobs/sha256/$sum"
    echo "{\"mediaType\":\"application/vnd.oci.image.$1\",\"digest\":\"sha256:$sum\",\"size\":$size}"
}
layer() { tar -c "$@" | blob layer.v1.tar; }

# image NAME LAYER...
image() {
    local IFS=, layers digests config manifest architecture
    layers="${*:2}"
    digests=$(grep -o '"sha256:[0-9a-f]*"' <<< "$layers" | paste -sd,)
    architecture=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
    config=$(blob config.v1+json <<< "{\"os\":\"linux\",\"architecture\":\"$architecture\",
        \"config\":{\"Env\":[\"PATH=/bin:/usr/bin:/opt/java/bin\",\"SPARK_HOME=/opt/spark\"],\"Entrypoint\":[\"false\"]},
        \"rootfs\":{\"type\":\"layers\",\"diff_ids\":[$digests]}}")
    manifest=$(blob manifest.v1+json <<< "{\"schemaVersion\":2,\"mediaType\":\"application/vnd.oci.image.manifest.v1+json\",
        \"config\":$config,\"layers\":[$layers]}")
    echo '{"imageLayoutVersion":"1.0.0"}' > oci-layout
    echo "{\"schemaVersion\":2,\"manifests\":[$manifest]}" > index.json
    skopeo copy -q --preserve-digests --dest-tls-verify=false oci:. "docker://localhost:5000/$1"
}

mkdir -p base/bin base/usr/bin other/opt/spark/jars
cp /bin/busybox /bin/bash base/bin
cp -L /usr/bin/python3 /usr/bin/env base/usr/bin
(cd base/bin; ./busybox --list | grep -vx busybox | xargs -n1 ln -s busybox)
# Spark's codecs for Parquet and shuffles need glibc's older libraries too.
libraries=$(ldd /bin/bash /usr/bin/python3 "$java"/lib/server/libjvm.so "$python"/lib-dynload/*.so | grep -o '[[:space:]]/[^ ]*')
# shellcheck disable=SC2046
cp -L --parents $(sort -u <<< "$libraries") /lib/*/lib{dl.so.2,pthread.so.0,rt.so.1} base
: > other/opt/spark/jars/spark-core_2.12-3.5.0.jar

base=$(layer -C base . -C / --exclude=test --exclude='config-*' "${python#/}")
java=$(layer -C "$java" -h --ignore-failed-read --transform 's,^\.,opt/java,' \
    --exclude={jmods,docs,legal,man,src.zip,ct.sym,classes_nocoops.jsa} . 2> /dev/null)
spark=$(layer -C "$spark" --transform 's,^,opt/spark/,' --exclude={'rocksdbjni*','kubernetes-*','breeze*'} bin jars python/lib)
image spark "$base" "$java" "$spark"
image without-java "$base" "$spark"
image without-glibc "$(layer -C base bin/busybox bin/sh)"
image other-spark "$base" "$java" "$(layer -C other .)"
cd .. && rm -r spark-images
