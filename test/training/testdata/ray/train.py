"""Runs a task on each node of Ray."""
import os

import ray

ray.init()
hostname = ray.remote(lambda: os.uname().nodename)
tasks = [hostname.options(resources={"node:" + node["NodeManagerAddress"]: 1}).remote() for node in ray.nodes()]
print("the tasks run on", *sorted(ray.get(tasks)))
