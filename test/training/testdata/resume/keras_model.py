import os
import time

os.environ["KERAS_BACKEND"] = "torch"

import keras
import numpy as np

import attempts


class Attempts(keras.callbacks.Callback):
    start = None

    def on_epoch_begin(self, epoch, logs=None):
        if self.start is None:
            self.start = epoch
            attempts.report_start(0, epoch)
        attempts.report_progress(0, epoch)
        time.sleep(0.2)
        if attempts.attempt == 3 and epoch == self.start + 2:
            self.model.stop_training = True


class Model(keras.Sequential):
    def fit(self, *args, callbacks, **kwargs):
        callbacks = [Attempts(), keras.callbacks.TensorBoard(write_graph=False), *callbacks]
        return super().fit(*args, callbacks=callbacks, verbose=0, **kwargs)

    def save_weights(self, *args, **kwargs):
        attempts.tear_next_write()
        super().save_weights(*args, **kwargs)


x = y = np.random.rand(32, 64).astype("float32")
epochs = 100000
model = Model([keras.layers.Input(shape=(64,)), keras.layers.Dense(64)])
model.compile(loss="mse", optimizer="adam")
RECIPE
model.save("model.keras")
