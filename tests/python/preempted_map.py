"""A map in which one task waits in the middle of its chunk until it is preempted, three times."""

import os
import sys
import time

from headroom_cluster import Client, Executor, HeadroomError, _http

# The allocator stays away until a call has timed out, and a warning has said so.
_http.LATER_CALL_TIMEOUT_S = 1
sys.stderr = sys.stdout


def square(number: int) -> int:
    attempt = int(os.environ["HEADROOM_ATTEMPT"])
    if number == 1050 and attempt <= 3:
        print(f"attempt {attempt} waits", flush=True)
        time.sleep(600)
    return number * number


def output(client: Client) -> str:
    try:
        return client.job(1).logs(index=10)
    except HeadroomError:
        return ""


with Executor() as executor:
    results = executor.map(square, range(10_000), chunksize=100)
    client = Client()
    for line in (f"attempt {attempt} waits" for attempt in (1, 2, 3)):
        while line not in output(client):
            time.sleep(0.2)
        print(line)
    assert list(results) == [number * number for number in range(10_000)]
print("10000 results are right")
