"""Calls that need space on their node's disk, which the test fills before it creates `/usr/local/src/go`."""

import os
import socket
import time
from pathlib import Path

from headroom_cluster import Executor

SIZE_BYTES = 3_000_000


def wait_for_test() -> None:
    while not os.path.exists("/usr/local/src/go"):
        time.sleep(0.1)


def return_large() -> bytes:
    wait_for_test()
    return bytes(SIZE_BYTES)


def write_file() -> int:
    wait_for_test()
    return Path("file").write_bytes(bytes(SIZE_BYTES))


with Executor(1) as for_result, Executor(1) as for_argument, Executor(1) as for_file:
    large = for_result.submit(return_large)
    before_argument = for_argument.submit(wait_for_test)
    length = for_argument.submit(len, bytes(SIZE_BYTES))
    written = for_file.submit(write_file)
    while not all(future.running() for future in (large, before_argument, written)):
        time.sleep(0.1)
    print("all wait")
    print("sizes", len(large.result()), length.result(), written.result())
    print("on", *(it.submit(socket.gethostname).result() for it in (for_result, for_argument, for_file)))
