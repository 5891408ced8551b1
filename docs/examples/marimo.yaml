# marimo in the browser. The exalsius CLI expects this template name and variable name.
#   berth template create -f marimo.yaml
#   berth up nb -t marimo-workspace-template
name: marimo-workspace-template
description: marimo in the browser; files live in /workspace
image: ghcr.io/marimo-team/marimo:latest
command: # keeps the password off marimo's command line, which other users on the node can see
  - sh
  - -c
  - |
    cd /workspace && exec marimo edit --headless --host 0.0.0.0 --port 8080 --token-password-file - <<END
    $TOKEN_PASSWORD
    END
env:
  - {name: TOKEN_PASSWORD, value: "${tokenPassword}"}
variables:
  - {name: tokenPassword, type: secret, description: marimo access password, generate: true}
ports:
  - {name: notebook, number: "8080", protocol: HTTP, path: "/?access_token=${tokenPassword}"}
probe: {port: "8080", http_path: /health, timeout_seconds: 300} # the instance counts as running once this responds
volume_path: /workspace # kept for 45 days after berth rm
resources:
  gpu_count: 1
  storage_mib: 51200
