#!/usr/bin/env bash
# Checks that install.sh installs the right client of build/release on each kind of laptop, and no damaged client. Functions
# replace uname and id; the other programs are those of this host.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

# install_on SYSTEM MACHINE ARGUMENT...
install_on() {
	HOME="$work/Anna Lee" sh -c "uname() { [ \$1 = -s ] && echo $1 || echo $2; }; id() { echo 501; }; . build/release/install.sh" sh "${@:3}"
}

# expect PROGRAM SYSTEM MACHINE [FLAG]
expect() {
	local installed="$work/Anna Lee/.local/bin/${1##*/}"
	install_on "${@:2}" build/release >/dev/null
	cmp "$1" "$installed"
	[[ -x $installed ]]
	echo "packages: ok: install.sh installs the client on $2, $3"
}

expect build/darwin-arm64/berth Darwin arm64
expect build/darwin-amd64/berth Darwin x86_64
expect build/windows-amd64/berth.exe MINGW64_NT-10.0 x86_64
expect bin/berth Linux x86_64 --client

cp build/release/{SHA256SUMS,*.zip} "$work/"
truncate --size=+1 "$work"/*.zip
[[ $(install_on MINGW64_NT-10.0 x86_64 "$work" 2>&1) == *"checksum mismatch"* ]]
echo "packages: ok: install.sh refuses a damaged client"
