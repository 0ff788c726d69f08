# Functions with which the users of the tests make images, in the OCI layout ~/oci.
export XDG_RUNTIME_DIR=~

# image TAG LAYER.tar...
image() {
    [ -e ~/oci ] || umoci init --layout ~/oci
    umoci new --image ~/oci:"$1"
    for layer in "${@:2}"; do
        umoci raw add-layer --image ~/oci:"$1" "$layer"
    done
    umoci config --image ~/oci:"$1" --config.env PATH=/usr/local/bin:/usr/bin:/bin
}

# push TAG [NAME [FLAG...]]
push() {
    skopeo copy -q --dest-tls-verify=false "${@:3}" oci:"$HOME/oci:$1" "docker://allocator:5000/${2:-library/$1}"
}

# Writes base.tar, with busybox and the file /marker.
base_layer() {
    mkdir -p base/bin base/data/old
    cp /bin/busybox base/bin
    (cd base/bin; ./busybox --list | grep -vx busybox | xargs -n1 ln -s busybox)
    echo in the image | tee base/marker base/gone > base/data/old/file
    tar -cf base.tar -C base .
}
