"""Writes a curve for TensorBoard, then keeps the job running."""

import signal

from tensorboard.summary import Writer

writer = Writer("/workspace/runs/first-try")
for step in range(10):
    writer.add_scalar("validation_loss", 1 / (step + 1), step)
writer.close()
signal.pause()
