"""Usage: gradio_clients.py forgotten|socket URL KEY"""

import logging
import sys
import threading

import gradio_client
import websocket

mode, url, key = sys.argv[1:]
headers = {"Authorization": "Bearer " + key}
socket_url = url.replace("http", "ws", 1) + "/ws"


def forgotten():
    """Makes one call, and leaves a client and a WebSocket open until berth has refused each of them three times."""
    heartbeats, sockets = threading.Semaphore(0), threading.Semaphore(0)

    class Refusals(logging.Handler):
        def emit(self, record):
            message = record.getMessage()
            if "/heartbeat/" in message and '"HTTP/1.1 503' in message:
                heartbeats.release()
            elif "Handshake status 503" in message:
                sockets.release()

    logging.basicConfig(level=logging.INFO, handlers=[Refusals(), logging.StreamHandler(sys.stdout)])

    socket = websocket.WebSocketApp(socket_url, header=headers)
    threading.Thread(target=socket.run_forever, kwargs={"reconnect": 1}, daemon=True).start()
    client = gradio_client.Client(url, headers=headers)
    print(client.predict(api_name="/quiet"))

    for name, refusals in ("gradio_client", heartbeats), ("websocket-client", sockets):
        if all(refusals.acquire(timeout=120) for _ in range(3)):
            print(name, "was refused")


if mode == "forgotten":
    forgotten()
else:
    print(websocket.create_connection(socket_url, header=headers).recv())
