"""The convnet of "Introduction to Keras for engineers", but smaller, and with random images in place of MNIST."""
import os

os.environ["KERAS_BACKEND"] = "torch"

import keras
import numpy as np

x = np.random.rand(128, 28, 28, 1).astype("float32")
y = np.random.randint(10, size=128)

model = keras.Sequential([
    keras.layers.Input(shape=(28, 28, 1)),
    keras.layers.Conv2D(8, kernel_size=(3, 3), activation="relu"),
    keras.layers.GlobalAveragePooling2D(),
    keras.layers.Dense(10, activation="softmax"),
])
model.compile(loss="sparse_categorical_crossentropy", optimizer="adam", metrics=["accuracy"])
model.fit(x, y, epochs=3, validation_split=0.25, callbacks=[keras.callbacks.TensorBoard()])
model.save("final_model.keras")
