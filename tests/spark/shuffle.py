"""Groups numbers on two executors, each of which reads the other's shuffle files."""

import os

from pyspark import SparkConf, SparkContext

NUMBERS = 1_000


def with_job(numbers: list[int]) -> list[tuple[int, tuple[int, str]]]:
    assert os.environ["_SPARK_AUTH_SECRET"]
    return [(number % 10, (number, os.environ["MESOS_EXECUTOR_ID"])) for number in numbers]


check = "spark.scheduler.barrier.maxConcurrentTasksCheck"
context = SparkContext(conf=SparkConf().set(f"{check}.interval", "1s").set(f"{check}.maxFailures", "600"))
# The tasks of a barrier stage run at once, so both executors write.
written = context.parallelize(range(NUMBERS), 2).barrier().mapPartitions(with_job)
values = [value for _, group in written.groupByKey(2).mapValues(list).collect() for value in group]
assert sorted(number for number, _ in values) == list(range(NUMBERS))
print(len({job for _, job in values}), "executors have shuffled")
context.stop()
