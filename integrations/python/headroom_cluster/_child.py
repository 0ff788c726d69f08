"""A worker's runner as its relay sees it: a process that takes calls, needs objects, writes output and may die."""

import codecs
import json
import os
import re
import selectors
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import IO

from ._frames import Kind, read_exactly, read_header, write_frame
from ._pickling import MAX_INLINE_BYTES
from ._processes import Process, reap_orphans, started_by

SIGKILL = 9
PIECE_BYTES = 64 << 10
# What a call has printed before its result, as far as a pipe can hold it.
MAX_PIECES_BEFORE_RESULT = 16
# For processes that are about to exit when their call returns, and for those that were killed.
EXIT_TIMEOUT_S = 1.0
EXIT_POLL_S = 0.01


class Child:
    """`on_output` gets the name of a stream and text. The same goes to the task's own output."""

    def __init__(self, command: list[str], on_output: Callable[[str, str], None]) -> None:
        orders_out, orders_in = os.pipe()
        answers_out, answers_in = os.pipe()
        self._process = subprocess.Popen(
            [*command, str(orders_out), str(answers_in)],
            pass_fds=(orders_out, answers_in),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )
        os.close(orders_out)
        os.close(answers_in)
        self._orders = open(orders_in, "wb")
        self._answers = open(answers_out, "rb", buffering=0)
        self._on_output = on_output
        self._told_left_out = 0
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._answers, selectors.EVENT_READ)
        for name in ("stdout", "stderr"):
            decoder = codecs.getincrementaldecoder("utf-8")("replace")
            self._selector.register(getattr(self._process, name), selectors.EVENT_READ, (name, decoder))

    def send(self, kind: Kind, data: bytes) -> None:
        # `receive` notices a process that has died.
        with suppress(BrokenPipeError):
            write_frame(self._orders, kind, data)

    def tell_left_out(self, log: list[tuple[str, str | None]]) -> None:
        """Sends the entries that are new."""
        if len(log) > self._told_left_out:
            self.send(Kind.LEFT_OUT, json.dumps(dict(log[self._told_left_out :])).encode())
            self._told_left_out = len(log)

    def receive(self, timeout_s: float) -> tuple[Kind, bytes | IO[bytes]] | None:
        """Copies output until a message comes. A large one is in a file. Raises `EOFError` if the process has died."""
        if not self.copy_output(timeout_s):
            reap_orphans()
            if self._process.poll() is not None:
                raise EOFError
            return None
        kind, length = read_header(self._answers)
        self.drain_output()
        if length <= MAX_INLINE_BYTES:
            return kind, read_exactly(self._answers, length)
        file = tempfile.TemporaryFile(dir=".")
        while length:
            length -= file.write(read_exactly(self._answers, min(length, PIECE_BYTES)))
        file.flush()
        return kind, file

    def copy_output(self, timeout_s: float) -> bool:
        """Returns whether a message waits."""
        ready = [key for key, _ in self._selector.select(timeout_s)]
        self._copy([key for key in ready if key.data])
        return any(not key.data for key in ready)

    def drain_output(self) -> None:
        for _ in range(MAX_PIECES_BEFORE_RESULT):
            ready = [key for key, _ in self._selector.select(0) if key.data]
            if not ready:
                return
            self._copy(ready)

    def _copy(self, ready: list[selectors.SelectorKey]) -> None:
        for key in ready:
            name, decoder = key.data
            data = os.read(key.fd, PIECE_BYTES)
            if not data:
                self._selector.unregister(key.fileobj)
            log = getattr(sys, name).buffer
            log.write(data)
            log.flush()
            self._on_output(name, decoder.decode(data))

    def await_leftovers(self) -> list[Process]:
        """Returns the processes that a call has left running."""
        deadline = time.monotonic() + EXIT_TIMEOUT_S
        while True:
            leftovers = [it for it in started_by(self._process.pid) if not it.is_idle_helper()]
            if not leftovers or time.monotonic() > deadline:
                return leftovers
            time.sleep(EXIT_POLL_S)
            self.drain_output()

    def mapped_files(self) -> set[str]:
        """Those below the working directory that it has mapped shared and writable, as proc_pid_maps(5) shows."""
        prefix = os.path.join(os.getcwdb(), b"")
        with suppress(OSError):
            maps = Path(f"/proc/{self._process.pid}/maps").read_bytes()
            paths = re.findall(rb" rw.s \S+ \S+ \S+ +" + re.escape(prefix) + rb"(.*)", maps)
            return set(map(os.fsdecode, paths))
        return set()

    def kill(self) -> int:
        """Also kills what its calls have started. Returns its exit code, or a negative signal."""
        if sys.platform != "win32":
            with suppress(OSError):
                os.killpg(self._process.pid, SIGKILL)
        code = self._process.wait()
        # Those with a process group of their own are orphans now.
        deadline = time.monotonic() + EXIT_TIMEOUT_S
        while (orphans := reap_orphans()) and time.monotonic() < deadline:
            for pid in orphans:
                with suppress(OSError):
                    os.kill(pid, SIGKILL)
            time.sleep(EXIT_POLL_S)
        self.drain_output()
        self._selector.close()
        for file in (self._orders, self._answers, self._process.stdout, self._process.stderr):
            with suppress(OSError):
                file and file.close()
        return code

    def await_exit(self) -> int:
        """For a process that has closed its pipe."""
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(timeout=5)
        return self.kill()


class MemoryKills:
    """Counts the processes of this task that the kernel has killed for lack of memory, if its cgroup is visible."""

    def __init__(self) -> None:
        self._paths = []
        with suppress(OSError):
            for line in Path("/proc/self/cgroup").read_text().splitlines():
                _, controllers, path = line.split(":", 2)
                name = {"": "memory.events", "memory": "memory.oom_control"}.get(controllers)
                if name and os.path.exists(file := f"/sys/fs/cgroup/{controllers}{path}/{name}"):
                    self._paths.append(Path(file))
        self._count = self._read()

    def _read(self) -> int:
        with suppress(OSError, IndexError, ValueError):
            words = self._paths[0].read_text().split()
            return int(words[words.index("oom_kill") + 1])
        return 0

    def has_new(self) -> bool:
        before = self._count
        self._count = self._read()
        return self._count > before
