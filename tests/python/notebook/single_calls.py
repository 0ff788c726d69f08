"""Compares 1,000 calls of `submit` with Dask's LocalCluster, in alternating rounds."""

import statistics
import time

from distributed import Client, LocalCluster
from headroom_cluster import Executor

ROUNDS = 5
CALLS = 1000


def run(pool: Executor | Client) -> float:
    began = time.monotonic()
    if isinstance(pool, Executor):
        futures = [pool.submit(abs, -number) for number in range(CALLS)]
        results = [future.result() for future in futures]
    else:
        results = pool.gather([pool.submit(abs, -number, pure=False) for number in range(CALLS)])
    assert results == list(range(CALLS))
    return time.monotonic() - began


if __name__ == "__main__":
    rounds: list[tuple[float, ...]] = []
    for _ in range(ROUNDS):
        began = time.monotonic()
        with Executor() as executor:
            run(executor)
            own = [time.monotonic() - began, run(executor)]
        assert executor.job and executor.job.number == len(rounds) + 1
        began = time.monotonic()
        with LocalCluster(dashboard_address=None) as cluster, Client(cluster) as client:
            run(client)
            rounds.append((*own, time.monotonic() - began, run(client)))
    cold_s, warm_s, peer_cold_s, peer_warm_s = map(statistics.median, zip(*rounds, strict=True))
    print(f"with the start {cold_s:.2f} s beside {peer_cold_s:.2f} s; warm {warm_s:.2f} s beside {peer_warm_s:.2f} s")
