"""download.py MODEL REVISION: huggingface_hub loads a model from a made-up hub. Prints the files that the hub has sent."""
import hashlib, http.server, json, os, sys, threading

model, revision = sys.argv[1:]
commit, files, sent = revision * 40, {"config": revision.encode(), "weights": model.encode() * 1000}, []


class Hub(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self):
        if "/resolve/" in self.path:
            body = files[os.path.basename(self.path)]
        elif "/tree/" in self.path:
            body = json.dumps([{"type": "file", "path": n, "size": len(d), "oid": hashlib.sha256(d).hexdigest()} for n, d in files.items()]).encode()
        else:
            body = json.dumps({"id": model, "sha": commit, "siblings": [{"rfilename": n} for n in files]}).encode()
        self.send_response_only(200)
        for header in {"ETag": hashlib.sha256(body).hexdigest(), "X-Repo-Commit": commit, "Content-Length": len(body)}.items():
            self.send_header(*header)
        self.end_headers()
        return body

    def do_GET(self):
        if "/resolve/" in self.path:
            sent.append(os.path.basename(self.path))
        self.wfile.write(self.do_HEAD())


server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Hub)
threading.Thread(target=server.serve_forever, daemon=True).start()
os.environ.update(HF_ENDPOINT=f"http://127.0.0.1:{server.server_port}", HF_HUB_DISABLE_PROGRESS_BARS="1", HF_HUB_DISABLE_TELEMETRY="1", no_proxy="*")
import huggingface_hub

folder = huggingface_hub.snapshot_download(model)
assert all(open(f"{folder}/{name}", "rb").read() == data for name, data in files.items())
print(*sorted(sent), *huggingface_hub.scan_cache_dir().warnings, end="")
