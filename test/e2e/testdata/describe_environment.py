"""Prints everything that a setup in TestPythonChanges can affect, one fact per line."""

import os
import pkgutil
import sys
from importlib import import_module, metadata, util
from pathlib import Path

import lab

print("python", sys.version, sys.prefix)

for dist in sorted(metadata.distributions(), key=lambda dist: dist.name):
    print("distribution", dist.name, dist.version, dist.read_text("direct_url.json"))

for name in "alpha", "beta", "gamma", "delta", "helper":
    if util.find_spec(name):
        print("package", name, import_module(name).BUILD)

for module in pkgutil.iter_modules(lab.__path__, "lab."):
    print("module", module.name, import_module(module.name).__doc__)

for program in sorted(Path(sys.prefix, "bin").iterdir()):
    print("program", program.name)

for note in sorted([*Path("/opt").glob("note*"), *Path().glob("note*")]):
    print("file", note, note.read_text().strip())

for name, value in sorted(os.environ.items()):
    identifies_job = name == "HOSTNAME" or name.startswith("BERTH_") and not name.startswith("BERTH_SETUP")
    depends_on_cache = value.startswith("/tmp/berth-")  # a job gets no cache while the node's disk is nearly full
    if not identifies_job and not depends_on_cache:
        print("variable", name, value)
