#!/bin/bash
# Writes the descriptions of the formats of a release to test/formats/testdata/RELEASE (docs/internals/formats.md).
# make keep-release calls this script.
set -euo pipefail
cd "$(dirname "$0")/../.."
if [[ $# != 1 || ! $1 =~ ^v[0-9][0-9A-Za-z.-]*$ ]]; then
	echo "usage: $0 RELEASE, such as v0.1.0" >&2
	exit 2
fi
dir=test/formats/testdata/$1
if [[ -e $dir ]]; then
	echo "$dir exists, and the files of a release are never written again" >&2
	exit 1
fi
if ! BERTH_FREEZE=$1 go test -count=1 -short=false -run '^TestKept' ./state ./test/formats; then
	rm -rf "$dir"
	exit 1
fi
