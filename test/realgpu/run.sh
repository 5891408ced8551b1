#!/usr/bin/env bash
# Builds and runs "make gpu-test". If the build fails or is interrupted, its output becomes the report.
# Arguments go to the test.
set -uo pipefail

report=$PWD/build/gpu-test.txt
{ mkdir -p build && rm -f "$report" && : >"$report"; } 2>/dev/null || report=$(mktemp --tmpdir gpu-test.XXXXXX.txt)

build() {
	bash packaging/prepare.sh run gpu-test && make --no-print-directory build build/tools/gpu-test
}

trap : INT TERM HUP # only the build ends
{
	echo "berth GPU test report: the test didn't start. This is the output of its build."
	git describe --tags --always --dirty
	uname -srm
	grep PRETTY_NAME /etc/os-release
	go version
} >"$report" 2>&1
echo "Building berth. The first build takes several minutes."
build 2>&1 | tee --ignore-interrupts --append "$report" && exec build/tools/gpu-test -report "$report" "$@"

sed -i -E 's|://[^/@ ]+@|://[redacted]@|g' "$report" # passwords of proxies and mirrors
printf '\nFAILED: the test did not start\nIf the output above has no fix, attach this file to a GPU test report:\n  %s\n' "$report"
exit 1
