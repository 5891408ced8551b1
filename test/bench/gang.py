"""One rank of an all-reduce: python3 -c THIS RANK ADDRESS_OF_RANK_0. Rank 0 answers each line with nanoseconds."""
import os
import sys
import time

import torch
import torch.distributed as dist

rank = int(sys.argv[1])
address = sys.argv[2]
dist.init_process_group("gloo", init_method=f"tcp://{address}:29600", rank=rank, world_size=2)
tensor = torch.empty((25 << 20) // 4)  # PyTorch exchanges gradients in buckets of 25 MiB
print("ready", flush=True)

# Rank 1 needs no input, because it waits at the barrier until rank 0 has read a line.
while rank == 1 or sys.stdin.readline():
    tensor.fill_(rank + 1)
    dist.barrier()

    began = time.monotonic_ns()
    dist.all_reduce(tensor)
    took = time.monotonic_ns() - began

    dist.barrier()
    assert tensor[0] == tensor[-1] == 3
    print(took, flush=True)

os._exit(0)  # without waiting for rank 1
