"""A map in which one call waits until it is preempted, three times."""

import os
import sys
import time

from headroom_cluster import Executor, _http

# The allocator stays away until a call has timed out, and a warning has said so.
_http.LATER_CALL_TIMEOUT_S = 1
sys.stderr = sys.stdout


def square(number: int) -> int:
    attempt = int(os.environ["HEADROOM_ATTEMPT"])
    if number == 1050 and attempt <= 3:
        print(f"attempt {attempt} waits")
        time.sleep(600)
    time.sleep(0.0005)
    return number * number


with Executor(1) as executor:
    assert list(executor.map(square, range(10_000))) == [number * number for number in range(10_000)]
print("10000 results are right")
