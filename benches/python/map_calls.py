"""Prints the seconds that an executor takes for a number of calls, each of which needs 10 ms of CPU time."""

import sys
import time
from concurrent.futures import ProcessPoolExecutor

from headroom_cluster import Executor


def work(number: int) -> int:
    until = time.thread_time() + 0.01
    while time.thread_time() < until:
        pass
    return -number


if __name__ == "__main__":
    numbers = range(int(sys.argv[2]))
    began = time.monotonic()
    if sys.argv[1] == "headroom":
        with Executor() as cluster:
            results = list(cluster.map(work, numbers))
    else:
        with ProcessPoolExecutor() as pool:
            results = list(pool.map(work, numbers, chunksize=len(numbers) // 100))
    assert results == [-number for number in numbers]
    print(time.monotonic() - began)
