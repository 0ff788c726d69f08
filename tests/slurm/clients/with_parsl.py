"""Parsl: a pool of workers in four jobs."""

import parsl
from parsl.executors import HighThroughputExecutor
from parsl.providers import SlurmProvider
from work import NUMBERS, square


def main() -> None:
    provider = SlurmProvider(init_blocks=len(NUMBERS), max_blocks=len(NUMBERS), cores_per_node=1)
    executor = HighThroughputExecutor(
        provider=provider, max_workers_per_node=1, heartbeat_period=2, heartbeat_threshold=15
    )
    with parsl.load(parsl.Config(executors=[executor], retries=10)):
        futures = [parsl.python_app(square)(number) for number in NUMBERS]
        print(f"sum={sum(future.result() for future in futures)}")


if __name__ == "__main__":
    main()
