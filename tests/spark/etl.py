"""Reads Parquet, applies a Python UDF, joins, writes Parquet, and prints a checksum of what it has written.

    etl.py DIR OUTPUT [ORDERS]

With ORDERS, it first writes that many into DIR. Each step waits while DIR/hold-STEP exists.
"""

import hashlib
import os
import sys
import time
from pathlib import Path

from pyspark.sql import SparkSession, functions

PARTITIONS = 8
CUSTOMERS = 5_000

data = Path(sys.argv[1]).absolute()
output = str(data / sys.argv[2])
holds = {hold.name for hold in data.glob("hold-*")}


def pause(step: str) -> None:
    """Leaves a file with the name of this process's job, which has the application's secret."""
    hold = data / f"hold-{step}"
    if hold.name not in holds or not hold.exists():
        return
    (data / step / os.environ.get("MESOS_EXECUTOR_ID", "driver")).write_text(os.environ.get("_SPARK_AUTH_SECRET", ""))
    while hold.exists():
        time.sleep(0.1)


def price(order: int) -> int:
    pause("map")
    return int(hashlib.md5(str(order).encode()).hexdigest()[:4], 16)


def label(name: str, total: int) -> str:
    pause("reduce")
    return f"{name}:{total % 97}"


pause("start")
spark = (
    SparkSession.builder.config("spark.sql.shuffle.partitions", PARTITIONS)
    .config("spark.sql.adaptive.enabled", "false")
    .config("spark.sql.autoBroadcastJoinThreshold", -1)
    .config("spark.sql.files.minPartitionNum", PARTITIONS)
    .config("spark.sql.execution.pythonUDF.arrow.enabled", "false")
    .getOrCreate()
)
if len(sys.argv) > 3:
    new = spark.range(0, int(sys.argv[3]), numPartitions=PARTITIONS)
    new.selectExpr("id", f"id * 7919 % {CUSTOMERS} as customer").write.parquet(str(data / "orders"))
    spark.range(CUSTOMERS).selectExpr("id as customer", "concat('c', id) as name").write.parquet(str(data / "customers"))

orders = spark.read.parquet(str(data / "orders")).withColumn("price", functions.udf(price, "long")("id"))
joined = orders.join(spark.read.parquet(str(data / "customers")), "customer")
totals = joined.groupBy("customer", "name").agg(functions.sum("price").alias("total"))
totals.withColumn("label", functions.udf(label, "string")("name", "total")).write.parquet(output)

rows = sorted(tuple(row) for row in spark.read.parquet(output).collect())
assert len(rows) == CUSTOMERS, len(rows)
print("checksum", hashlib.sha256(repr(rows).encode()).hexdigest())
print("executors", spark.sparkContext._jsc.sc().getExecutorIds().size() if len(sys.argv) == 3 else 0)
spark.stop()
