# Jupyter with PyTorch and CUDA.
#   berth template create -f pytorch-notebook.yaml
#   berth up nb -t pytorch-notebook
name: pytorch-notebook
description: Jupyter with PyTorch and CUDA; files live in /home/jovyan
image: quay.io/jupyter/pytorch-notebook:cuda12-latest
command: [jupyter, "${app}", --ip=0.0.0.0, --port=8888, --no-browser]
env:
  - {name: JUPYTER_TOKEN, value: "${token}"}
variables:
  - {name: app, type: string, default: lab, options: [lab, notebook]}
  - {name: token, type: secret, description: Jupyter access token, generate: true}
ports:
  - {name: notebook, number: "8888", protocol: HTTP, path: "/?token=${token}"}
probe: {port: "8888", http_path: /api, timeout_seconds: 300} # the instance counts as running once this responds
volume_path: /home/jovyan # kept for 45 days after berth rm
resources:
  gpu_count: 1
  storage_mib: 51200
