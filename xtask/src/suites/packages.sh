# Arguments: a Debian root, a .deb, an archive, an earlier .rpm and the new one.
set -euo pipefail
root=$1
work=$(mktemp -d)
state=$root/var/lib/headroom
cgroups=headroom-package-$$
mount --make-rprivate /
ip link set lo up
mount -t overlay overlay -o "lowerdir=$root,upperdir=$(mkdir "$work/upper"; echo "$work/upper"),workdir=$(mkdir "$work/w"; echo "$work/w")" "$(mkdir "$work/root"; echo "$work/root")"
root=$work/root state=$work/root/var/lib/headroom
mount --rbind /sys "$root/sys"
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
cp "$2" "$root/headroom.deb"
cp "$4" "$root/earlier.rpm"
cp "$5" "$root/headroom.rpm"
cp "$3" "$root/headroom.tar.gz"

# Daemons are started by this array: a function in the background would be a shell between them and `kill`.
into=(env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root "HEADROOM_CGROUP_PARENT=$cgroups" chroot "$root")
inside() { "${into[@]}" "$@"; }
say() { echo "packages: $*"; }
daemons=()
# Under this prefix, the plug-in for Spark is there, and libmesos.so finds all that it needs in this old system.
has_java_parts() {
    inside test -s "$1/share/headroom/headroom-spark.jar"
    inside ldd -r "$1/lib/headroom/libmesos.so" > "$work/ldd" 2>&1
    if grep -E 'not found|undefined symbol' "$work/ldd"; then exit 1; fi
}
ready() {
    local deadline=$((SECONDS + 60))
    until inside "$1" status --json 2> /dev/null | grep -q '"hostname":"[^"]*","connected":true'; do
        ((SECONDS < deadline)) || { tail "$work"/*.log; exit 1; }
        sleep 0.2
    done
}
start() {
    "${into[@]}" headroom allocator > "$work/allocator.log" 2>&1 & daemons+=($!)
    "${into[@]}" headroom agent > "$work/agent.log" 2>&1 & daemons+=($!)
    ready headroom
}
stop() { kill "${daemons[@]}"; wait "${daemons[@]}" || true; daemons=(); }
supervisors() { for at in /proc/[0-9]*/cwd; do case $(readlink "$at") in "$state"/*) at=${at%/cwd}; echo "${at#/proc/}" ;; esac; done; }
clear() {
    ((${#daemons[@]} == 0)) || kill "${daemons[@]}" 2> /dev/null || true
    for pid in $(supervisors); do kill "$pid" 2> /dev/null || true; done
    while [[ -n $(supervisors) ]]; do sleep 0.2; done
    umount --recursive --lazy "$root"
    find /sys/fs/cgroup -depth -type d -path "*/$cgroups*" -exec rmdir {} + 2> /dev/null || true
    rm -rf --one-file-system "$work"
}
trap clear EXIT
trap 'echo "line $LINENO failed: $BASH_COMMAND"' ERR

say "the archive runs where it is unpacked"
begin=$SECONDS
inside sh -c 'mkdir /empty && cd /empty && tar xzf /headroom.tar.gz && mv headroom-* /empty/headroom'
"${into[@]}" /empty/headroom/bin/headroom up > "$work/up.log" 2>&1 & daemons+=($!)
ready /empty/headroom/bin/headroom
[[ $(inside /empty/headroom/bin/headroom run -- echo hello) == hello ]]
echo "that took $((SECONDS - begin)) s"
stop
has_java_parts /empty/headroom
inside rm -r /empty/headroom /var/lib/headroom

say "a fresh machine runs its first task"
begin=$SECONDS
inside dpkg -i /headroom.deb
start
[[ $(inside headroom run -- echo hello) == hello ]]
echo "that took $((SECONDS - begin)) s"
has_java_parts /usr

say "an upgrade leaves tasks and changed settings alone"
inside headroom run --detach --name survivor -- sleep 1000
until [[ -n $(supervisors) ]]; do sleep 0.2; done
before=$(supervisors)
sed -i '1i # changed' "$root/etc/headroom/agent.toml"
inside dpkg -i /headroom.deb
grep -x '# changed' "$root/etc/headroom/agent.toml"
stop
start
[[ $(supervisors) == "$before" ]]
inside headroom ps | grep survivor

say "neither do removing and purging it end them"
stop
inside dpkg --remove headroom 2>&1 | tee "$work/said"
grep 'tasks still run' "$work/said"
inside dpkg --purge headroom 2>&1 | tee "$work/said"
grep 'tasks still run' "$work/said"
[[ $(supervisors) == "$before" && -d $state ]]

say "without tasks, a purge leaves nothing"
kill $before
while [[ -n $(supervisors) ]]; do sleep 0.2; done
inside dpkg -i /headroom.deb
inside dpkg --purge headroom
[[ ! -e $state && ! -e $root/etc/headroom && ! -e $root/usr/bin/headroom ]]

# rpm's database knows nothing of what Debian has installed.
rpm() { inside rpm --nodeps "$@"; }
say "the .rpm creates its user and runs a task"
inside userdel headroom-allocator
rpm --install /earlier.rpm
has_java_parts /usr
inside getent passwd headroom-allocator
start
[[ $(inside setpriv --reuid 65534 --regid 65534 --clear-groups env HOME=/ headroom run -- id -un) == nobody ]]

say "its upgrade leaves tasks and changed settings alone"
inside headroom run --detach --name survivor -- sleep 1000
before=$(supervisors)
echo '# changed' >> "$root/etc/headroom/agent.toml"
rpm --upgrade /headroom.rpm
[[ $(inside rpm --query --queryformat '%{release}' headroom) == 1 ]]
rpm --verify --noconfig headroom
cmp "$root/usr/bin/headroom" <(tar xOf "$3" --wildcards '*/bin/headroom')
stop
start
[[ -n $before && $(supervisors) == "$before" ]]
inside headroom ps | grep survivor
grep -x '# changed' "$root/etc/headroom/agent.toml"

say "its removal leaves only tasks, state and changed settings"
stop
rpm --erase headroom
[[ $(supervisors) == "$before" && -d $state && $(ls "$root/etc/headroom") == agent.toml.rpmsave ]]
[[ -z $(find "$root/usr" -name '*headroom*') ]]
