#!/usr/bin/env bash
# Compiles packages into Go's build cache, and reports progress if there's a lot to do. The arguments are those of
# "go build". Errors are left for the "go build" that follows.
set -uo pipefail

readonly report_every=250 # packages
total=$(go list -e -deps "$@" 2> >(grep --line-buffered '^go: downloading' | sed -un '1s/.*/berth: downloading Go modules/p' >&2) | wc -l)
count=0
go list -e -deps -export -v "$@" 2>&1 >/dev/null | while read -r _; do
	((++count != 20)) || echo "berth: compiling (the first build has $total packages and takes about 5 minutes on 2 cores)"
	((count % report_every)) || echo "berth: compiled $count of $total packages (${SECONDS}s)"
done
exit 0
