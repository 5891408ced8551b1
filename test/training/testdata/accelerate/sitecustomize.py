"""Shows two GPUs to the launcher of accelerate, which starts only one process on a host without GPUs."""
import sys

if "launch" in sys.orig_argv:
    import accelerate.commands.launch
    import torch

    torch.cuda.is_available = lambda: True
    torch.cuda.device_count = lambda: 2
