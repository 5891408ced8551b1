name: small
description: A job that fits on any machine
kind: job
image: demo
volume_path: /workspace
stoppable: true
resources: {cpu_milli: 250, memory_mib: 128, storage_mib: 64}
