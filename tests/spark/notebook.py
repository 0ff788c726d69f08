"""As a notebook: a plain Python process that takes the settings of `headroom spark-submit --print-env`."""

import json
import os
import subprocess
import sys
import time

from pyspark import SparkContext

command = ["headroom", "spark-submit", "--json", "--print-env", *sys.argv[1:]]
os.environ.update(json.loads(subprocess.check_output(command)))


def describe(_: int) -> str:
    """The JVM is the parent of the Python workers' daemon."""
    with open(f"/proc/{os.getppid()}/stat") as status:
        java = status.read().split()[3]
    with open(f"/proc/{java}/cmdline") as line:
        words = line.read().split("\0")
    return f"{words[words.index('-cp') + 1]} {os.environ['LD_LIBRARY_PATH']}"


context = SparkContext()
print("paths", context.parallelize([0], 1).map(describe).collect()[0], flush=True)
while context._jsc.sc().getExecutorIds().size() > 0:
    time.sleep(0.2)
print("idle executors are gone", flush=True)
print("sum", context.parallelize(range(100), 1).sum(), flush=True)
context.parallelize([0], 1).foreach(lambda _: time.sleep(1000))
