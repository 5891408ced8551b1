#!/usr/bin/env bash
# Lints the code that's new since a commit, including uncommitted code: new or changed lines of Go, and added
# TypeScript files and shell scripts. A renamed file isn't new. "make lint" installs the linters and runs this script.
#
# Usage: lint.sh COMMIT GOLANGCI_LINT OXLINT
set -euo pipefail
readonly base=$1 golangci_lint=$2 oxlint=$3

# These settings also reach the git that golangci-lint runs. The gate runs as root, and the checkout may belong to
# another user.
export GIT_CONFIG_COUNT=2
export GIT_CONFIG_KEY_0=safe.directory GIT_CONFIG_VALUE_0=$PWD
export GIT_CONFIG_KEY_1=diff.renames GIT_CONFIG_VALUE_1=true

if ! git cat-file -e "$base^{commit}"; then
	echo "lint: can't tell which code is new: this repository lacks commit $base" >&2
	echo "Use a clone with the whole history. In a shallow clone, run: git fetch --unshallow" >&2
	exit 1
fi

# new_files prints the files that match the given patterns and didn't exist at the base commit, each followed by a NUL.
new_files() {
	git diff -z --name-only --diff-filter=A "$base" -- "$@"
	git ls-files -z --others --exclude-standard -- "$@"
}

mapfile -d '' typescript < <(new_files '*.ts' '*.tsx' '*.mts' '*.cts' '*.js' '*.mjs')

scripts=()
readonly shebang='^#!.*[/ ](ba|da)?sh( |$)'
while IFS= read -r -d '' file; do
	if [[ $file == *.sh ]] || head --lines=1 -- "$file" | grep --quiet --extended-regexp "$shebang"; then
		scripts+=("$file")
	fi
done < <(new_files)

# With -trimpath, all checkouts share Go's build cache. But cgo's cached output names its source files by their full
# paths, and golangci-lint opens them. This macro gives each checkout its own copy of that output.
checkout=$(pwd | cksum)
export CGO_CPPFLAGS="${CGO_CPPFLAGS:-} -DBERTH_CHECKOUT=${checkout%% *}"

# Every linter runs even if an earlier one fails, so that one run shows all problems.
status=0
"$golangci_lint" run --new-from-rev="$base" ./... || status=1
if ((${#typescript[@]} > 0)); then
	"$oxlint" --type-aware --deny-warnings -- "${typescript[@]}" || status=1
fi
if ((${#scripts[@]} > 0)); then
	shellcheck --external-sources -- "${scripts[@]}" || status=1
fi

echo "lint: checked new Go code, TypeScript files (${#typescript[@]}) and shell scripts (${#scripts[@]}) in $SECONDS s"
exit $status
