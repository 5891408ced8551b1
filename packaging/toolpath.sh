#!/usr/bin/env bash
# Prints the PATH for the Makefile. sudo replaces PATH, which hides a Go or Node.js that didn't come from a package. So
# the folders in which the caller of sudo has these programs come first.
set -uo pipefail

# callers_path prints the PATH of the nearest ancestor that sudo hasn't started. That ancestor is sudo itself.
callers_path() {
	local pid=$$
	while grep -qsz '^SUDO_USER=' "/proc/$pid/environ"; do
		pid=$(sed -n 's/^PPid:\s*//p' "/proc/$pid/status")
	done
	sed -nz 's/^PATH=//p' "/proc/$pid/environ" 2>/dev/null | tr -d '\0'
}

first=""
if [[ -n ${SUDO_USER:-} ]]; then
	callers=$(callers_path)
	for name in go node; do
		if program=$(PATH=$callers command -v $name) && [[ $program == /* && $program != "$(command -v $name)" ]]; then
			first+=${program%/*}:
		fi
	done
fi
echo "$first$PATH:/usr/local/go/bin:/usr/sbin:/sbin"
