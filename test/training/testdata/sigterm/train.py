"""Saves on SIGTERM in the way that torchrun likes least: slowly, and after the other ranks have exited with an error."""
import os
import signal
import sys
import time

import torch
import torch.distributed as dist

TORCHRUN_TIMEOUT = 30  # seconds from torchrun's SIGTERM to its SIGKILL

local_rank = int(os.environ.get("LOCAL_RANK", 0))
store = None
if "TORCHELASTIC_RUN_ID" in os.environ:
    dist.init_process_group("gloo")
    store = dist.distributed_c10d._get_default_store()

batches = iter(torch.utils.data.DataLoader(range(10**6), num_workers=1))
next(batches)


def save_and_exit(*_):
    if local_rank != 0:
        os._exit(143)

    print("saving", flush=True)
    time.sleep(2)
    if store:
        store.add("saves", 1)  # torchrun serves the store, and a new process group would need it

    for _ in range(TORCHRUN_TIMEOUT + 3):
        next(batches)  # fails if the worker was killed
        time.sleep(1)
    print("checkpoint saved", flush=True)
    sys.exit(0)


signal.signal(signal.SIGTERM, save_and_exit)
if store:
    dist.barrier()
print("ready to be stopped\n", end="", flush=True)
while True:
    time.sleep(0.1)
