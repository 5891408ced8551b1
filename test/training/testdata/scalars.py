"""Prints the scalars that TensorBoard's own reader finds in each event file below a directory, oldest file first."""
import json
import sys
from pathlib import Path

from tensorboard.backend.event_processing.plugin_event_accumulator import EventAccumulator
from tensorboard.util.tensor_util import make_ndarray

files = []
for path in Path(sys.argv[1]).rglob("*.tfevents.*"):
    events = EventAccumulator(str(path), size_guidance={"tensors": 0}).Reload()
    scalars = {
        tag: [{"step": event.step, "value": make_ndarray(event.tensor_proto).item()} for event in events.Tensors(tag)]
        for tag in events.Tags()["tensors"]
        if events.SummaryMetadata(tag).plugin_data.plugin_name == "scalars"
    }
    if scalars:
        files.append({"started": events.FirstEventTimestamp(), "directory": path.parent.name, "scalars": scalars})

json.dump(sorted(files, key=lambda file: file["started"]), sys.stdout)
