"""A Gradio app with two long calls, and a WebSocket that greets its client the way ComfyUI does."""

import signal
import threading
import time

import fastapi
import gradio as gr

SECONDS = 75  # longer than berth waits for a quiet stream


def steps(progress=gr.Progress()):
    print("call started", flush=True)
    for _ in progress.tqdm(range(SECONDS)):
        time.sleep(1)
    return "all steps done"


def quiet():
    print("call started", flush=True)
    time.sleep(SECONDS)
    return "quiet call done"


async def greet(socket: fastapi.WebSocket):
    await socket.accept()
    await socket.send_json({"type": "status"})
    async for _ in socket.iter_text():
        pass


with gr.Blocks() as demo:
    gr.State()  # clients open a stream of heartbeats only if the app keeps state
    result = gr.Markdown()
    gr.Button("Steps", elem_id="steps").click(steps, None, result)
    gr.Button("Quiet").click(quiet, None, result)

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())

routes = [fastapi.routing.APIWebSocketRoute("/ws", greet)]
demo.launch(server_port=8000, prevent_thread_lock=True, app_kwargs={"routes": routes})

# Shut down cleanly. gradio_client reconnects only if its stream has ended, and not if it was cut off.
stopping.wait()
demo.close()
