"""The hidden folder in which a result arrives. If its process is killed, the next fetch to that place removes it.

The command line uses the same names and locks, so each client cleans up after the other.
"""

import os
import socket
import stat
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

if sys.platform != "win32":
    import fcntl

LOCK_TIMEOUT_S = 60
"""An empty folder that is younger may be about to get its lock."""


@contextmanager
def staging_folder(parent: Path) -> Iterator[Path]:
    # It names this machine, because others that share the file system may not see the lock on a directory.
    prefix = f".headroom-fetch-{socket.gethostname()}@"
    for name in os.listdir(parent):
        if name.startswith(prefix):
            with suppress(OSError):
                _remove_if_abandoned(parent / name)
    with ExitStack() as locks, tempfile.TemporaryDirectory(prefix=prefix, dir=parent) as name:
        _try_lock(Path(name), locks)
        yield Path(name)


def _try_lock(folder: Path, locks: ExitStack) -> bool:
    """Where directories have no locks it fails for all, and so nobody takes a folder for abandoned."""
    if sys.platform != "win32":
        with suppress(OSError):
            descriptor = os.open(folder, os.O_RDONLY | os.O_NOFOLLOW)
            locks.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
    return False


def _remove_if_abandoned(folder: Path) -> None:
    found = folder.lstat()
    # Another user could replace its content with links during the removal.
    is_own = sys.platform != "win32" and found.st_uid == os.geteuid()
    was_locked = any(folder.iterdir()) or time.time() - found.st_mtime > LOCK_TIMEOUT_S
    with ExitStack() as locks:
        if is_own and was_locked and _try_lock(folder, locks):
            _remove(folder)


def _remove(path: Path) -> None:
    """Unlike `shutil.rmtree`, it also removes read-only folders."""
    if not stat.S_ISDIR(path.lstat().st_mode):
        path.unlink()
        return
    path.chmod(stat.S_IRWXU)
    for child in path.iterdir():
        _remove(child)
    path.rmdir()
