#!/bin/bash
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1
#SBATCH --mem=2G
: "${IMAGE:=docker.io#pytorch/pytorch}"
: "${MOUNTS:=$PWD:/workspace}"
first=$(scontrol show hostnames "$SLURM_JOB_NODELIST" | head -1)
srun --container-image "$IMAGE" --container-mounts "$MOUNTS" --container-workdir /workspace \
    torchrun --nnodes "$SLURM_NNODES" --nproc-per-node 1 \
    --rdzv-backend c10d --rdzv-id "$SLURM_JOB_ID" --rdzv-endpoint "$first:29500" ddp.py
