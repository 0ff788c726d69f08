# Packs the files that `cargo xtask dist` has prepared. It is built on Debian, so it uses no distribution's macros.

# The binary stays the one that was tested.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# The same sources give the same file.
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global source_date_epoch_from_changelog 0
%global units headroom-allocator.service headroom-agent.service

Name: headroom
Version: %{headroom_version}
Release: %{headroom_release}
Summary: Cluster resource manager that lends idle reservations
License: Apache-2.0
AutoReqProv: no
Requires: glibc >= 2.28
Requires(pre): /usr/sbin/useradd
Recommends: dbus

%description
Headroom shares one cluster by what its tasks really use. It has the model
and the HTTP API of Apache Mesos. It lends reserved but idle CPUs and memory
to other work, and owners get them back at once.

%install
mkdir -p '%{buildroot}'
cd '%{buildroot}'
cp -a '%{headroom_tree}/.' .
mv usr/share/zsh/vendor-completions usr/share/zsh/site-functions
gzip -9n usr/share/man/man1/headroom.1

%pre
getent passwd headroom-allocator > /dev/null ||
    useradd --system --user-group --home-dir /var/lib/headroom/allocator --shell /usr/sbin/nologin \
        --comment "Headroom's allocator" headroom-allocator

%posttrans
# The operator enables the services. After an upgrade, those that run get the new binary, and tasks run on.
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
    systemctl try-restart %{units} || true
fi

%preun
# The argument is the number of versions that stay installed.
if [ "$1" = 0 ] && command -v systemctl > /dev/null; then
    [ ! -d /run/systemd/system ] || systemctl stop %{units} || true
    systemctl --quiet --no-reload disable %{units} || true
fi
# Nothing would guard the owners from lent tasks. The switch expires, so a later installation lends again.
[ "$1" != 0 ] || headroom lending off --local --for 1s > /dev/null 2>&1 || true

%postun
if [ "$1" = 0 ]; then
    [ ! -d /run/systemd/system ] || systemctl daemon-reload || true
    [ ! -d /var/lib/headroom ] || echo "headroom: /var/lib/headroom stays, and guaranteed tasks are not stopped." >&2
fi

%files
%defattr(-, root, root, 755)
%dir /etc/headroom
%config(noreplace) /etc/headroom/*.toml
/usr/bin/headroom*
/usr/lib/headroom
/usr/lib/systemd/system/headroom-*.service
/usr/lib/sysusers.d/headroom.conf
/usr/share/bash-completion/completions/headroom
/usr/share/fish/vendor_completions.d/headroom.fish
/usr/share/zsh/site-functions/_headroom
/usr/share/headroom
%dir /usr/share/doc/headroom
%license /usr/share/doc/headroom/copyright
%doc /usr/share/man/man1/headroom.1.gz
