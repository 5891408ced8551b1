"""Types its argument into a new terminal of the local Jupyter server, and prints the terminal's output."""

import asyncio
import json
import os
import sys
from urllib.request import urlopen

from tornado.websocket import websocket_connect


async def main():
    server, token = "://127.0.0.1:8888", "?token=" + os.environ["JUPYTER_TOKEN"]
    name = json.load(urlopen(f"http{server}/api/terminals{token}", b"{}"))["name"]
    socket = await websocket_connect(f"ws{server}/terminals/websocket/{name}{token}")
    await socket.write_message(json.dumps(["stdin", sys.argv[1] + "; exit\r"]))
    while message := await socket.read_message():
        kind, text = json.loads(message)
        if kind == "stdout":
            print(text, end="", flush=True)


asyncio.run(asyncio.wait_for(main(), 180))
