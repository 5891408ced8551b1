"""Answers POSTs on port 8000, one at a time. Like all of Python's built-in servers, it has a listen backlog of 5."""

import time
from http.server import HTTPServer, SimpleHTTPRequestHandler


class Handler(SimpleHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        time.sleep(0.1)  # 500 requests take longer than berth waits for an unreachable service
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"{}")


HTTPServer(("127.0.0.1", 8000), Handler).serve_forever()
