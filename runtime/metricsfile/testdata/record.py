"""Records the logs in this directory with the real frameworks.

Run it here, with PyTorch, Lightning, transformers, accelerate, Keras, TensorFlow and TensorBoard. Each directory is a
project's working directory. Next to it, NAME.json has the scalars that TensorBoard's own reader finds in each event
file. A directory such as lightning/2 holds the files that the project's second attempt wrote.
"""

import json
import os
import shutil
import socket
import tempfile
import time
from glob import glob
from pathlib import Path

socket.gethostname = lambda: "train"  # it's part of the names of event files

import keras
import lightning
import torch
import transformers
from tensorboard.backend.event_processing.plugin_event_accumulator import EventAccumulator
from tensorboard.util import tensor_util
from torch.utils.data import DataLoader, TensorDataset
from torch.utils.tensorboard import SummaryWriter

torch.manual_seed(0)
X, Y = torch.randn(16, 4), torch.randn(16, 1)


def pytorch():
    with SummaryWriter() as writer:
        for step in range(5):
            writer.add_scalar("Loss/train", 1 / (step + 1), step)
            writer.add_scalar("new_style", step / 3, step, new_style=True)
            writer.add_scalar("double", step / 7, step, new_style=True, double_precision=True)
            writer.add_scalars("accuracy", {"train": step / 5, "test": step / 6}, step)
        writer.add_scalar("diverged", float("nan"), 4)
        writer.add_text("note", "not a number")
        writer.add_histogram("weights", X, bins=4)
        time.sleep(0.1)
        writer.add_hparams({"lr": 0.1}, {"Loss/train": 0.2})


class Regression(lightning.LightningModule):
    def __init__(self, lr=0.1):
        super().__init__()
        self.save_hyperparameters()
        self.layer = torch.nn.Linear(4, 1)

    def step(self, name, batch):
        loss = torch.nn.functional.mse_loss(self.layer(batch[0]), batch[1])
        self.log(name, loss)
        return loss

    def training_step(self, batch):
        return self.step("train_loss", batch)

    def validation_step(self, batch):
        self.step("val_loss", batch)

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), self.hparams.lr)


def fit(epochs, csv=False, resume=False):
    def attempt():
        data = DataLoader(TensorDataset(X, Y), batch_size=4)
        logger = lightning.pytorch.loggers.CSVLogger(".") if csv else True
        checkpoint = max(glob("lightning_logs/*/checkpoints/*.ckpt"), key=os.path.getmtime) if resume else None
        trainer = lightning.Trainer(max_epochs=epochs, log_every_n_steps=2, logger=logger, enable_progress_bar=False)
        trainer.fit(Regression(), data, data, ckpt_path=checkpoint)

    return attempt


def train(steps, report_to="none", resume=False):
    def attempt():
        config = transformers.BertConfig(
            vocab_size=8, hidden_size=4, num_hidden_layers=1, num_attention_heads=1, intermediate_size=4
        )
        data = [{"input_ids": [i % 8, 1], "labels": i % 2} for i in range(16)]
        args = transformers.TrainingArguments(
            "out", max_steps=steps, logging_steps=2, eval_strategy="steps", eval_steps=4, save_steps=4,
            report_to=report_to, disable_tqdm=True,
        )
        model = transformers.BertForSequenceClassification(config)
        transformers.Trainer(model, args, train_dataset=data, eval_dataset=data).train(resume_from_checkpoint=resume)

    return attempt


def keras_fit(callback, first_epoch=0, epochs=3):
    def attempt():
        model = keras.Sequential([keras.Input((4,)), keras.layers.Dense(1)])
        model.compile("sgd", "mse")
        data = X.numpy(), Y.numpy()
        model.fit(*data, validation_data=data, initial_epoch=first_epoch, epochs=epochs, callbacks=[callback()])

    return attempt


def keras_csv():
    return keras.callbacks.CSVLogger("training.csv")


PROJECTS = {
    "pytorch": [pytorch],
    "lightning": [fit(2), fit(4, resume=True), fit(1)],
    "lightning-csv": [fit(2, csv=True), fit(4, csv=True, resume=True), fit(1, csv=True)],
    "transformers": [train(8), train(12, resume=True), train(4)],
    "transformers-tensorboard": [train(8, report_to="tensorboard")],
    "keras": [keras_fit(keras.callbacks.TensorBoard)],
    "keras-csv": [keras_fit(keras_csv), keras_fit(keras_csv, 3, 5), keras_fit(keras_csv, 0, 2)],
}


def scalars(path):
    events = EventAccumulator(str(path), size_guidance={"tensors": 0})
    events.Reload()
    tags = events.PluginTagToContent("scalars") if "scalars" in events.ActivePlugins() else []
    return {
        tag: [f"{e.step}:{tensor_util.make_ndarray(e.tensor_proto).item():.9g}" for e in events.Tensors(tag)]
        for tag in tags
    }


def record(project, attempts):
    shutil.rmtree(project, ignore_errors=True)
    expected = {}
    with tempfile.TemporaryDirectory() as work:
        os.chdir(work)
        for number, attempt in enumerate(attempts, 1):
            start = time.time()
            attempt()
            for pattern in "*.tfevents.*", "*.csv", "trainer_state.json":
                for log in Path().rglob(pattern):
                    if log.stat().st_mtime < start:
                        continue
                    copy = project / str(number) / log
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copy(log, copy)
                    if ".tfevents." in log.name:
                        expected[f"{number}/{log}"] = scalars(log)
            time.sleep(1.1)
    if expected:
        project.with_suffix(".json").write_text(json.dumps(expected, indent=1, sort_keys=True) + "\n")


here = Path(__file__).resolve().parent
for name, attempts in PROJECTS.items():
    record(here / name, attempts)
