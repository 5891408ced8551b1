"""Runs its argument as a cell in the local Jupyter server's default kernel, and prints the cell's output or error."""

import asyncio
import json
import os
import sys
from urllib.request import urlopen

from tornado.httpclient import HTTPRequest
from tornado.websocket import websocket_connect


async def main():
    kernels, token = "://127.0.0.1:8888/api/kernels", "?token=" + os.environ["JUPYTER_TOKEN"]
    kernel = json.load(urlopen("http" + kernels + token, b"{}"))["id"]
    socket = await websocket_connect(HTTPRequest(f"ws{kernels}/{kernel}/channels{token}", request_timeout=180))
    header = {"msg_id": "cell", "msg_type": "execute_request", "session": "test", "username": "test", "version": "5.3"}
    content = {"code": sys.argv[1], "silent": False}
    await socket.write_message(json.dumps({"channel": "shell", "header": header, "parent_header": {}, "metadata": {}, "content": content}))
    while True:
        message = json.loads(await socket.read_message())
        if message["channel"] == "iopub" and message["parent_header"].get("msg_id") == "cell":
            content = message["content"]
            print(content.get("text", "") + content.get("evalue", ""), end="")
            if content.get("execution_state") == "idle":
                return


asyncio.run(asyncio.wait_for(main(), 180))
