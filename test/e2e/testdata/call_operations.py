"""Calls the operations of a generated client, to find responses that it can't decode.

TestPythonClient runs this next to berth_client and openapi.json, after the guide's example has run the job "train".
"""

import gzip
import importlib
import io
import json
import os
import re

from berth_client import AuthenticatedClient, models
from berth_client.types import File

client = AuthenticatedClient(os.environ["BERTH_URL"], token=os.environ["BERTH_TOKEN"])

with open("openapi.json") as file:
    paths = json.load(file)["paths"]
operations = {op["operationId"]: op for methods in paths.values() for op in methods.values()}
called = set()


def send(name, *args, **options):
    """Return an operation's decoded response. A body that is a dict becomes the operation's model."""
    operation = operations[name]
    if isinstance(options.get("body"), dict):
        schema = operation["requestBody"]["content"]["application/json"]["schema"]
        model = getattr(models, schema["$ref"].split("/")[-1])
        options["body"] = model.from_dict(options["body"])

    module = importlib.import_module(f"berth_client.api.{operation['tags'][0]}.{name}".replace("-", "_"))
    response = module.sync_detailed(*args, client=client, **options).parsed
    if not isinstance(response, models.Problem):
        called.add(name)
    return response


def call(name, *args, **options):
    """Like send, for a call that must succeed."""
    response = send(name, *args, **options)
    assert not isinstance(response, models.Problem), f"{name}: {response.detail}"
    return response


def first(name, *args):
    return call(name, *args).items[0]


# Errors are decoded.
assert send("get-instance", "missing").code == models.Code.NOT_FOUND
assert send("create-instance", body={"name": "Not a name", "template": {"name": "demo"}}).fields

# Create one of each kind of object, so that the lists aren't empty.
node = first("list-nodes").id
gpu = first("list-devices").uuid
call("set-price", body={"resource": "cpu", "amount_micro_usd_per_hour": 1_000_000})
call("create-workspace", body={"name": "Vision", "slug": "vision"})
call("add-member", "default", body={"user": "anna"})
call("update-member", "default", "anna", body={"role": "admin"})
call("set-secret", "default", "TOKEN", body={"value": "secret"})
call("set-registry", "registry.test", body={"username": "anna", "password": "secret"})
key = call("create-key", body={"name": "other", "user": "anna"}).id
call("create-join-token", body={})
call("create-login-code")
call("create-template", body={"name": "mine", "image": "python:3.14"})
call("withdraw-image", "sha256:" + "0" * 64, body={"message": "test"})
call("add-notification-target", body={"url": "https://hooks.test/berth"})
reservation = call("create-reservation", body={"gpu_count": 1, "duration_seconds": 3600, "user": "anna"}).id
project = call("create-project", "default", body={"title": "Models"}).id

box = {"name": "box", "template": {"name": "demo"}, "resources": {"gpu_count": 1}}
call("create-instance", body=box | {"dry_run": True})
call("create-instance", body=box)
instance = call("wait-for-instance", "box")
call("submit-job-again", "train", body={"name": "array", "job_array": {"indexes": "0-1"}, "dry_run": True})

# An object can be sent back as it came, and null removes a limit.
call("update-instance", "box", body=instance.to_dict())
call("update-cluster", body=call("get-cluster").to_dict())
call("update-workspace", "vision", body=call("get-workspace", "vision").to_dict())
call("update-workspace", "vision", body={"limits": {"gpus": None}})

# Archives go in both directions.
results = call("get-job-results", "train")
call("copy-to-instance", "box", path="/tmp", body=results)
assert call("get-file", "box", path="/tmp/results/accuracy.txt").payload.read() == b"0.93\n"
assert b"0.93\n" in call("copy-from-instance", "box", path="/tmp/results").payload.read()
call("list-files", "box", path="/tmp")
call("create-upload", body=File(io.BytesIO(gzip.compress(results.payload.getvalue()))))
call("restore-snapshot", dry_run=True, body=call("save-snapshot"))

# Each line of newline-delimited JSON has a model.
ledger = call("export-ledger").splitlines()
assert [models.LedgerEntry.from_dict(json.loads(line)) for line in ledger]
pull = call("pull-image", body={"reference": "python:3.14"}).splitlines()
assert [models.NodePullEvent.from_dict(json.loads(line)) for line in pull]

# Call every other GET for which there is an object. A path parameter's value depends on the segment before it.
objects = {
    "audit": 1,
    "devices": gpu,
    "events": first("list-events").id,
    "images": "python:3.14",
    "instances": "train",
    "keys": key,
    "members": "anna",
    "nodes": node,
    "notification-targets": first("list-notification-targets").id,
    "prices": "cpu",
    "projects": project,
    "registries": "registry.test",
    "reservations": reservation,
    "runs": call("get-instance", "train").run,
    "secrets": "TOKEN",
    "servers": node,
    "templates": "jupyter-notebook",
    "tokens": first("list-join-tokens").id,
    "users": "anna",
    "volumes": first("list-volumes").id,
    "workspaces": "default",
}
skipped = called | {"stream-events", "exec-in-instance", "forward-port"}  # these responses never end
for path, methods in paths.items():
    name = methods.get("get", {}).get("operationId")
    kinds = re.findall(r"([\w-]+)/\{", path)
    if name is None or name in skipped or not objects.keys() >= set(kinds):
        continue

    send(name, *[objects[kind] for kind in kinds])
    if kinds == ["instances"]:
        send(name, "box")

call("rotate-key", key)
call("check-node", node, body={})
call("cordon-node", node)
call("uncordon-node", node)
call("drain-device", gpu, body={"reason": "test"})
call("enable-device", gpu, body={})
call("keep-instance", "train", body={})
call("stop-instance", "box")
call("delete-instance", "box")
call("delete-secret", "default", "TOKEN")
call("set-kill-switch", "vision", body={"active": True})
call("archive-workspace", "vision")

print(f"{len(called)} of {len(operations)} operations succeeded")
