#!/usr/bin/env bash
# Copies the licenses of berth (if any), of Go, of all Go modules in berth's programs, and of the web UI's libraries
# to DIRECTORY. The script fails if a module or library has no license.
#
#   licenses.sh DIRECTORY
set -euo pipefail
target=$(realpath --canonicalize-missing "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# The list has two columns: the directory of a module, and the directory of a linked package of the
# module.
format='{{with .Module}}{{if not .Main}}{{.Dir}}{{"\t"}}{{$.Dir}}{{end}}{{end}}'
tags=$(sed -n 's/^RUNTIME_TAGS := //p' Makefile)
packages=$(go list -tags "$tags" -deps -f "$format" ./cmd/berth ./cmd/berthd ./cmd/berth-helper tool && GOOS=windows go list -deps -f "$format" ./cmd/berth)
mapfile -t modules < <(cut --fields=1 <<<"$packages" | sort --unique)
# A module may include packages from other projects. The license of such a package is in the
# directory of the package or in a parent directory.
mapfile -t folders < <(awk -F'\t' '{
	for (folder = $2; length(folder) >= length($1); sub("/[^/]*$", "", folder)) print folder
}' <<<"$packages" | sort --unique)

goroot=$(go env GOROOT)
cache=$(go env GOMODCACHE)
licenses=$(find "${folders[@]}" -maxdepth 1 -type f -regextype posix-extended \
	-iregex '.*/(licen[cs]e|copying|notice|patents|unlicense)[^/]*' -not -name '*.go')
for module in "${modules[@]}"; do
	grep --quiet --fixed-strings "$module/" <<<"$licenses" || {
		echo "licenses.sh: can't build the package: $module has no license file" >&2
		exit 1
	}
done

rm -rf "$target"
install -D --mode=644 --target-directory="$target/go" "$goroot/LICENSE" "$goroot/PATENTS"
[[ ! -e LICENSE ]] || install -D --mode=644 --target-directory="$target/berth" LICENSE
cd "$cache"
sed "s|^$cache/||" <<<"$licenses" | xargs cp --parents --no-preserve=all --target-directory="$target"

# The web UI contains the libraries in the section "dependencies" of package.json.
cd - >/dev/null
while read -r library; do
	install -D --mode=644 --target-directory="$target/npm/${library#*/node_modules/}" "$library"/LICENSE*
done < <(cd web && npm ls --omit=dev --all --parseable | tail -n +2)
