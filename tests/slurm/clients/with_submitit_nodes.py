"""A sweep in which each run has two nodes."""

import submitit


def place(number: int) -> tuple[int, int]:
    return number, submitit.JobEnvironment().node


executor = submitit.AutoExecutor(folder="logs")
executor.update_parameters(timeout_min=30, mem_gb=1, nodes=2, tasks_per_node=1)
print([job.results() for job in executor.map_array(place, [1, 2, 3])])
