#!/bin/sh
# Stops make on any system but Linux, and says what works there. The arguments are the make targets. This is plain sh,
# because the bash 3.2 of macOS can't parse the other scripts.
system=$(uname -s)
[ "$system" != Linux ] || exit 0
[ "$system" != Darwin ] || system=macOS

cat >&2 <<EOF
berth: make ${*:-build} needs Linux, and this is $system. Use a Debian 12 or 13 machine or VM, as root.

To see the web UI's demo here, run it in Docker and open the URL that it prints:

    docker build -t berth-build - <packaging/Dockerfile
    docker run --rm -it -p 127.0.0.1:7190:7190 -v "\$PWD":/src:ro berth-build \\
        sh -c 'cp -R /src /berth && make -C /berth demo DEMO_LISTEN=0.0.0.0:7190'

To build only the berth CLI: go build -o bin/ ./cmd/berth
EOF
exit 1
