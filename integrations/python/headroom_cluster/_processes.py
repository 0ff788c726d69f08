"""The processes that calls have started, as a worker's relay finds them in `/proc`.

They share the worker's memory limit, at which the kernel may kill all of the worker. So none may outlive its call.
"""

import functools
import os
import re
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from ._libc import call_libc

PR_SET_CHILD_SUBREAPER = 36
# The kernel returns at most a page. Further orphans show when those have exited.
ORPHANS_BYTES = 64 << 10
# These work only while a call tells them to, and a new runner for each call would repeat its imports.
IDLE_HELPER = re.compile(r"(multiprocessing|loky\.backend)\.(resource_tracker|forkserver|popen_loky_posix)\b")


@dataclass(frozen=True)
class Process:
    pid: int
    command: str

    def is_idle_helper(self) -> bool:
        return bool(IDLE_HELPER.search(self.command))

    def written_files(self) -> set[str]:
        """Those that it has open for writing, relative to the working directory."""
        paths = set()
        with suppress(OSError):
            for link in Path(f"/proc/{self.pid}/fd").iterdir():
                with suppress(OSError):
                    if link.lstat().st_mode & stat.S_IWUSR:
                        paths.add(os.path.relpath(link.readlink()))
        return paths


def adopt_orphans() -> None:
    """A process whose parent has exited becomes a child of this one's main thread, which starts none itself."""
    call_libc("prctl", PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def reap_orphans() -> list[int]:
    """Returns those that still run."""
    if sys.platform == "linux" and (file := _orphans_file()) is not None:
        pids = map(int, os.pread(file, ORPHANS_BYTES, 0).split())
        return [pid for pid in pids if not os.waitpid(pid, os.WNOHANG)[0]]
    return []


@functools.cache
def _orphans_file() -> int | None:
    """It stays open, because it is read after each call."""
    with suppress(FileNotFoundError):
        return os.open(f"/proc/self/task/{os.getpid()}/children", os.O_RDONLY)
    return None


def started_by(runner_pid: int) -> list[Process]:
    """All that run, with the orphans. Those are read last, because a process may become one meanwhile."""
    found = list(_with_descendants(_children(runner_pid)))
    return [*found, *_with_descendants(reap_orphans())]


def _with_descendants(pids: list[int]) -> Iterator[Process]:
    while pids:
        pid = pids.pop()
        with suppress(OSError):
            state = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2][:1]
            if state != b"Z":
                words = Path(f"/proc/{pid}/cmdline").read_bytes().decode(errors="replace").split("\0")
                yield Process(pid, " ".join(words).strip())
        pids += _children(pid)


def _children(pid: int) -> list[int]:
    pids: list[int] = []
    with suppress(OSError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):
                pids += map(int, (thread / "children").read_bytes().split())
    return pids
