"""Trains for one step with Lightning on two members."""
import os

import lightning
import torch


class Model(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = torch.nn.Linear(1, 1)

    def training_step(self, batch):
        return self.net(batch).sum()

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters())


# Lightning counts real GPUs, so the simulated ones need the argument devices.
trainer = lightning.Trainer(num_nodes=2, devices=2, max_steps=1, barebones=True)
trainer.fit(Model(), torch.utils.data.DataLoader(torch.ones(4, 1)))
print(f"rank {trainer.global_rank} of {trainer.world_size} on {os.uname().nodename}\n", end="")
