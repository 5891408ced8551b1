name: toy-model
description: An HTTP server that answers /?x=NUMBER with the line that fit.awk finds
kind: interactive
image: demo
command:
  - sh
  - -c
  - |
    mkdir -p /workspace/cgi-bin && cd /workspace
    cat >cgi-bin/index.cgi <<'EOF'
    #!/bin/awk -f
    BEGIN { printf "Content-Type: application/json\r\n\r\n{\"y\": %g}\n", 3 * substr(ENVIRON["QUERY_STRING"], 3) + 2 }
    EOF
    chmod +x cgi-bin/index.cgi
    exec httpd -f -p 8000
volume_path: /workspace
stoppable: true
resources: {cpu_milli: 250, memory_mib: 128, storage_mib: 64}
