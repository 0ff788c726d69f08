"""Fits a small network with DistributedDataParallel. Each rank has an equal part of the data."""

import torch
from torch import distributed, nn

distributed.init_process_group("gloo")
rank, ranks = distributed.get_rank(), distributed.get_world_size()
torch.set_default_dtype(torch.float64)
torch.manual_seed(0)
inputs = torch.randn(1200, 8)
targets = inputs.sin().sum(dim=1, keepdim=True)
network = nn.Sequential(nn.Linear(8, 32), nn.Tanh(), nn.Linear(32, 1))
model = nn.parallel.DistributedDataParallel(network)
optimizer = torch.optim.SGD(model.parameters(), lr=0.05)
for _ in range(200):
    optimizer.zero_grad()
    nn.functional.mse_loss(model(inputs[rank::ranks]), targets[rank::ranks]).backward()
    optimizer.step()
if rank == 0:
    print(f"{ranks} ranks: loss {nn.functional.mse_loss(network(inputs), targets).item():.10f}")
distributed.destroy_process_group()
