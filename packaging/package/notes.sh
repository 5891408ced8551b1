#!/usr/bin/env bash
# Prints the release notes of a version, which are how to install it, its section of CHANGELOG.md and the known
# limitations. A build between releases gets the newest section.
#
#   notes.sh VERSION
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

section=$1
[[ $section =~ ^v[0-9]+\.[0-9]+\.[0-9]+$ ]] || section=$(awk '$1 == "##" { print $2; exit }' CHANGELOG.md)
notes=$(awk -v section="$section" '$1 == "##" { inside = $2 == section; next } inside' CHANGELOG.md)
if [[ -z $notes ]]; then
	echo "notes.sh: CHANGELOG.md has no \"## $section\" section. Add the release notes there" >&2
	exit 1
fi
# shellcheck disable=SC2016 # the backquotes are Markdown
intro='To install or upgrade, download the release files to one directory and run `sh install.sh` there as root.
If you skip versions, first follow their steps in CHANGELOG.md.'
# Relative links lead nowhere outside the repository, so only their text stays.
printf '# berth %s\n\n%s\n%s\n\n#%s\n' "$1" "$intro" "$notes" "$(<docs/limitations.md)" |
	sed -E 's/\[([^]]*)\]\([^):]*\)/\1/g'
