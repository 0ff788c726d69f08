#!/usr/bin/env bash
# Makes the OCI layout ./oci with the image `python`: Debian with Python, and a layer that changes and deletes files.
set -eu
debootstrap --variant=minbase --include=python3,python3-pip bookworm root
rm -r root/var/cache/apt/archives root/var/lib/apt/lists
tar -cf root.tar -C root .
umoci init --layout oci
umoci new --image oci:python
umoci raw add-layer --image oci:python root.tar
umoci config --image oci:python --config.env PATH=/usr/local/bin:/usr/bin:/bin --config.cmd python3
umoci unpack --image oci:python bundle
ln -s /usr/bin/python3 bundle/rootfs/usr/local/bin/python
# As in Docker's own image of Python, pip may install.
rm -r bundle/rootfs/usr/lib/python3*/EXTERNALLY-MANAGED bundle/rootfs/usr/share/doc
umoci repack --image oci:python bundle
chmod -R a+rX oci
rm -r --one-file-system root root.tar bundle
