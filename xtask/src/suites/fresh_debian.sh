#!/bin/bash
# Runs in a mount namespace of its own. The commands see a copy of the minimal Debian, and none of this machine's files.
set -euo pipefail
sources=$1 debian=$2 rust=$3 crates=$4
work=$(mktemp -d /var/tmp/fresh-debian.XXXXXX)
root=$work/root
trap 'rm -rf --one-file-system "$work"' EXIT
passed=0

# Tasks make user and mount namespaces, which a plain chroot would forbid.
in_debian() {
    unshare --mount bash -ec '
        mount --bind "$0" "$0"
        for dir in dev proc sys; do mount --rbind /$dir "$0/$dir"; done
        cd "$0"
        pivot_root . .
        umount --lazy .
        cd /opt/headroom
        exec env -i PATH=/opt/rust/bin:/usr/sbin:/usr/bin:/sbin:/bin CARGO_HOME=/opt/cargo CARGO_NET_OFFLINE=true "$@"
    ' "$root" "$@"
}

as_user() { in_debian setpriv --reuid 1000 --regid 1000 --clear-groups --no-new-privs "$@"; }

# The command has to succeed, and its last line has to match.
ends_with() {
    if "${@:2}" < /dev/null &> "$work/log" && tail -1 "$work/log" | grep -q "$1"; then
        echo "fresh-debian: $(tail -1 "$work/log") ($SECONDS s)"
        sed -n 's/^skipped [^ ]* //p' "$work/log" | sort | uniq -c | sort -rn
        passed=$((passed + 1))
        SECONDS=0
    else
        grep -v -e '\.\.\. ok$' -e '^skipped' "$work/log" | tail -500
        return 1
    fi
}

cp -a "$debian" "$root"
cp /etc/hosts /etc/resolv.conf "$root/etc"
git clone --quiet --no-hardlinks "$sources" "$root/opt/headroom"
cp -r "$rust" "$root/opt/rust"
cp -r "$crates" "$root/opt/cargo"
in_debian useradd --uid 1000 --user-group --create-home user

echo "as a user without sudo:"
chown -R 1000 "$root/opt/headroom" "$root/opt/cargo"
ends_with '^3 real tasks.*only simulated.*needs root' as_user cargo xtask demo
ends_with 'tests passed' as_user cargo xtask test

echo "as root:"
chown -R 0 "$root/opt/headroom" "$root/opt/cargo"
ends_with '^The batch job got' in_debian cargo xtask demo
ends_with 'tests passed' in_debian cargo xtask test
if grep '^skipped' "$work/log" | grep -E 'needs root|needs .*(curl|git|iproute2|python3)'; then
    echo "root's tests have not installed their tools"
    exit 1
fi
if in_debian dpkg-query --show docker.io docker-registry redis-server 2> /dev/null | grep '[0-9]'; then
    echo "the tests have installed a server without being asked to"
    exit 1
fi
echo "$passed tests passed, 0 were skipped"
