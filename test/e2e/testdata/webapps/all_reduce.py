"""Adds up a 1 from each process of torchrun."""

import sys

import torch
import torch.distributed as dist

dist.init_process_group("gloo")
total = torch.ones(1)
dist.all_reduce(total)
if dist.get_rank() == 0:
    print(f"{total.item():.0f} processes with", *sys.argv[1:])
dist.destroy_process_group()
