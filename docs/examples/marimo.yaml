# marimo in the browser. exalsius' command line deploys marimo from a template with this name and this variable.
#   berth template create -f marimo.yaml
#   berth up nb -t marimo-workspace-template
name: marimo-workspace-template
description: marimo in the browser; files live in /workspace
image: ghcr.io/marimo-team/marimo:latest
command: # the password isn't an argument of marimo, because all users of the node can read the arguments of programs
  - sh
  - -c
  - |
    cd /workspace && exec marimo edit --headless --host 0.0.0.0 --port 8080 --token-password-file - <<END
    $TOKEN_PASSWORD
    END
env:
  - {name: TOKEN_PASSWORD, value: "${tokenPassword}"}
variables:
  - {name: tokenPassword, type: secret, description: opens the page, generate: true}
ports:
  - {name: notebook, number: "8080", protocol: HTTP, path: "/?access_token=${tokenPassword}"}
probe: {port: "8080", http_path: /health, timeout_seconds: 300} # running means: the page answers
volume_path: /workspace # kept for 45 days after berth rm
resources:
  gpu_count: 1
  storage_mib: 51200
