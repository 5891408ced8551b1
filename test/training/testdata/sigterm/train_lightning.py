"""Runs two ranks with Lightning's own launcher. On SIGTERM, rank 1 is still saving when rank 0, its parent, exits."""
import os
import time

import lightning as L
import torch


class Model(L.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = torch.nn.Linear(1, 1)

    def training_step(self, x):
        if self.global_step == 1:
            print("ready to be stopped\n", end="", flush=True)
        time.sleep(0.2)
        return self.net(x).sum()

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters())


class SaveShard(L.Callback):
    def on_exception(self, trainer, *_):
        if trainer.global_rank == 1:
            print("saving", flush=True)
            while os.getppid() == parent:
                time.sleep(0.1)
            time.sleep(3)
            print("checkpoint saved", flush=True)


parent = os.getppid()
trainer = L.Trainer(devices=2, max_epochs=-1, callbacks=[SaveShard()], logger=False, enable_progress_bar=False)
trainer.fit(Model(), torch.utils.data.DataLoader(torch.ones(10**5, 1)))
