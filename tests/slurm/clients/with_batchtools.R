# One job that runs until the file `go` exists.
library(batchtools)

registry <- makeRegistry("registry")
registry$cluster.functions <- makeClusterFunctionsSlurm("slurm.tmpl")
batchMap(function(number) {
  file.create("started")
  while (!file.exists("go")) Sys.sleep(0.1)
  sprintf("result %d, restarts %s", number^2, Sys.getenv("SLURM_RESTART_COUNT"))
}, 3)
submitJobs(resources = list(walltime = 600, ncpus = 1, memory = 512))
stopifnot(waitForJobs(sleep = 1))
cat(loadResult(1), "\n")
