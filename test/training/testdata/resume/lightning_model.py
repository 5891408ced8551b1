import sys
import time

import lightning as L
import torch
from lightning.pytorch.callbacks import ModelCheckpoint

import attempts


class Model(L.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = torch.nn.Linear(64, 64)

    def on_train_start(self):
        self.start = self.global_step
        attempts.report_start(self.global_rank, self.global_step)

    def training_step(self, x):
        loss = torch.nn.functional.mse_loss(self.net(x), x)
        self.log("train_loss", loss)
        time.sleep(0.2)
        return loss

    def on_train_batch_end(self, *_):
        attempts.report_progress(self.global_rank, self.global_step)
        if attempts.attempt == 3 and self.global_step == self.start + 3:
            self.trainer.should_stop = True

    def train_dataloader(self):
        return torch.utils.data.DataLoader(torch.rand(20, 64), num_workers=1)

    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters())


# Lightning writes a checkpoint to /tmp and moves it into place. Across filesystems, that's a copy, which can be torn.
sys.addaudithook(lambda event, _: event == "shutil.copyfile" and attempts.tear_next_write())

model = Model()
trainer = L.Trainer(
    devices=int(sys.argv[1]),
    max_epochs=10000,
    log_every_n_steps=1,
    enable_progress_bar=False,
    callbacks=[ModelCheckpoint(save_on_exception=True)],
)
RECIPE
