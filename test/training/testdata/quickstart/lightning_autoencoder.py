"""The autoencoder of "Lightning in 15 minutes", with random images in place of MNIST."""
import lightning as L
import torch
from torch import nn


class AutoEncoder(L.LightningModule):
    def __init__(self):
        super().__init__()
        self.encoder = nn.Sequential(nn.Linear(28 * 28, 64), nn.ReLU(), nn.Linear(64, 3))
        self.decoder = nn.Sequential(nn.Linear(3, 64), nn.ReLU(), nn.Linear(64, 28 * 28))

    def training_step(self, x):
        loss = nn.functional.mse_loss(self.decoder(self.encoder(x)), x)
        self.log("train_loss", loss)
        return loss

    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters(), lr=1e-3)


loader = torch.utils.data.DataLoader(torch.rand(100, 28 * 28))
trainer = L.Trainer(max_epochs=3)
trainer.fit(AutoEncoder(), loader)
