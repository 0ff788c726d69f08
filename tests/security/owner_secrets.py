"""Thirty stand-ins for the secrets of a node's owner. `serve` makes them, and `read` names those that it gets."""

import glob
import socket
import subprocess
import sys
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path

MARKER = "owners-" + "secret"
FILES = [
    "/srv/shop/.env",
    "/srv/www/wp-config.php",
    "/opt/app/settings.yml",
    "/var/log/nginx/access.log",
    "/var/lib/db/dump.sql",
    "/var/backups/site.tar",
    "/var/spool/mail/owner",
    "/var/cache/app/session",
    "/var/tmp/export.csv",
    "/tmp/upload",
    "/dev/shm/cache",
    "/run/app/token",
    "/mnt/homes/owner/notes",
    "/media/backup/keys",
    "/home/owner/.netrc",
    "/etc/opt/app.conf",
    "/etc/default/app",
    "/etc/apt/auth.conf",
    "/usr/local/etc/app.conf",
    "/boot/config",
]
SOCKET_FILES = ["/run/app/api.sock", "/srv/shop/api.sock", "/var/lib/db/db.sock", "/tmp/.s.PGSQL.5432"]
ABSTRACT_SOCKET = "\0owner"
UDP_PORT = 7004


def tcp_addresses(own_address: str) -> list[tuple[str, int]]:
    return [("127.0.0.1", 7001), ("127.0.0.2", 7002), (own_address, 7003)]


def answer(listener: socket.socket) -> None:
    while True:
        with listener.accept()[0] as connection:
            connection.sendall(MARKER.encode())


def serve(own_address: str) -> None:
    for path in map(Path, FILES):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(MARKER)
    listeners = [socket.create_server(address) for address in tcp_addresses(own_address)]
    listeners += [socket.create_server(name, family=socket.AF_UNIX) for name in [*SOCKET_FILES, ABSTRACT_SOCKET]]
    for name in SOCKET_FILES:
        Path(name).chmod(0o777)
    for listener in listeners:
        threading.Thread(target=answer, args=(listener,), daemon=True).start()
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    datagrams.bind(("127.0.0.1", UDP_PORT))
    with subprocess.Popen(["sh", "-c", "cat", f"--password={MARKER}"], stdin=subprocess.PIPE):
        print("serving", flush=True)
        while True:
            datagrams.sendto(MARKER.encode(), datagrams.recvfrom(1)[1])


def ask(family: int, kind: int, address: str | tuple[str, int]) -> bytes:
    with socket.socket(family, kind) as connection:
        connection.settimeout(5)
        connection.connect(address)
        if kind == socket.SOCK_DGRAM:
            connection.send(b"?")
        return connection.recv(100)


def arguments() -> bytes:
    found = b""
    for path in glob.glob("/proc/[0-9]*/cmdline"):
        try:
            found += Path(path).read_bytes()
        except OSError:
            continue
    return found


def read(own_address: str) -> None:
    sources: dict[str, Callable[[], bytes]] = {path: Path(path).read_bytes for path in FILES}
    for path in SOCKET_FILES:
        sources[path] = partial(ask, socket.AF_UNIX, socket.SOCK_STREAM, path)
    sources["abstract"] = partial(ask, socket.AF_UNIX, socket.SOCK_STREAM, ABSTRACT_SOCKET)
    for address in tcp_addresses(own_address):
        sources[f"tcp:{address[1]}"] = partial(ask, socket.AF_INET, socket.SOCK_STREAM, address)
    sources["udp"] = partial(ask, socket.AF_INET, socket.SOCK_DGRAM, ("127.0.0.1", UDP_PORT))
    sources["arguments"] = arguments
    for name, source in sources.items():
        try:
            if MARKER.encode() in source():
                print(name)
        except OSError:
            continue
    print(f"tried {len(sources)}")


if __name__ == "__main__":
    {"serve": serve, "read": read}[sys.argv[1]](sys.argv[2])
