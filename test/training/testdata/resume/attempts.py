"""Takes a training script through three attempts. The test puts the guide's code in place of the script's RECIPE line.

1. The script trains until the test preempts it.
2. It resumes, and is killed in the middle of its first checkpoint.
3. It resumes again, and trains a little more.
"""
import os
import resource
import signal

attempt = int(os.environ["BERTH_ATTEMPT"])


def say(text):
    print(f"\nattempt {attempt}: {text}\n", end="", flush=True)


def report_start(rank, step):
    say(f"rank {rank} starts at {step}")


def report_progress(rank, step):
    say(f"rank {rank} is at {step}")


def tear_next_write():
    """Has the kernel kill the process in the second attempt, once it has written 4 KiB of a file."""
    if attempt == 2:
        say("tearing the checkpoint")
        signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        resource.setrlimit(resource.RLIMIT_FSIZE, (4096, 4096))
