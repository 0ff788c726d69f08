"""submitit: an array, a job that submits a job, and one job with two tasks."""

import submitit
from work import NUMBERS, square


def rank() -> int:
    return int(submitit.JobEnvironment().global_rank)


def nested() -> int:
    executor = submitit.AutoExecutor(folder="logs", cluster="slurm")
    # Its warning is due 90 s before this limit.
    executor.update_parameters(timeout_min=1)
    return int(executor.submit(abs, -1).result())


def main() -> None:
    executor = submitit.AutoExecutor(folder="logs")
    assert executor.cluster == "slurm"
    executor.update_parameters(timeout_min=30, mem_gb=1)
    squares = [job.result() for job in executor.map_array(square, NUMBERS)]
    assert executor.submit(nested).result() == 1
    executor.update_parameters(tasks_per_node=2, slurm_additional_parameters={"overcommit": True})
    assert executor.submit(rank).results() == [0, 1]
    print(f"sum={sum(squares)}")


if __name__ == "__main__":
    main()
