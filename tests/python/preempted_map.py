"""A map in which three tasks wait until they are preempted. It prints the chunk of each when its turn has come."""

import os
import time

from headroom_cluster import Client, Executor, HeadroomError

WAITING = (2000, 4000, 6000)


def square(number: int) -> int:
    attempt = int(os.environ["HEADROOM_ATTEMPT"])
    if number in WAITING and attempt == 1:
        print("waits", flush=True)
        time.sleep(600)
    return number * number


def is_waiting(chunk: int) -> bool:
    try:
        return "waits" in Client().job(1).logs(index=chunk)
    except HeadroomError:
        return False


with Executor() as executor:
    results = executor.map(square, range(10_000), chunksize=100)
    for number in WAITING:
        while not is_waiting(number // 100):
            time.sleep(0.2)
        print("chunk", number // 100)
    assert list(results) == [number * number for number in range(10_000)]
print("10000 results are right")
