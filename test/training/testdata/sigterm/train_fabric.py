"""Runs two ranks with Lightning Fabric. On SIGTERM, rank 0 exits without forwarding the signal to rank 1, its child."""
import signal
import sys
import time

import lightning as L


def stop(*_):
    if fabric.global_rank == 1:
        print("saving", flush=True)
        time.sleep(3)
        print("checkpoint saved", flush=True)
    sys.exit()


fabric = L.Fabric(devices=2)
fabric.launch()
signal.signal(signal.SIGTERM, stop)
print("ready to be stopped\n", end="", flush=True)
while True:
    time.sleep(0.2)
