package packaging_test

import (
	"os/exec"
	"strings"
	"testing"

	"berth/test/support/need"
)

// newLintCheckout returns a repository with old, edited, renamed, deleted and new files. Its tag "base" is the commit
// that the old files are from. The linters are stubs that print their arguments, and fail if $FAILS names them.
func newLintCheckout(t *testing.T) string {
	t.Helper()
	need.Programs(t, "git")
	const linter = `echo "${0##*/} $*"; [[ ${0##*/} != "$FAILS" ]]`
	dir := newCheckout(t, map[string]string{
		"bin/golangci-lint": linter, "bin/oxlint": linter, "bin/shellcheck": linter,
		"old.sh": "echo old", "edited.ts": "edited", "moved.sh": "echo moved", "deleted.sh": "echo deleted",
	}, "test/tools/lint.sh")

	const history = `
		commit() { git add --all; git -c user.name=a -c user.email=a@example.org commit --quiet --message "$1"; }
		git init --quiet; git config diff.renames false; echo ignored.ts >.gitignore; commit old; git tag base
		echo more >>edited.ts; git mv moved.sh renamed.sh; git rm --quiet deleted.sh
		echo 'export {}' >'new page.tsx'; echo '#!/usr/bin/env bash' >hook; echo '#!/usr/bin/env python3' >tool; commit new
		echo 'true' >uncommitted.sh; echo 'export {}' >ignored.ts`
	cmd := exec.Command("sh", "-ec", history)
	cmd.Dir = dir
	wantOutput(t, cmd, true, "")
	return dir
}

func lintCommand(dir, base, failingLinter string) *exec.Cmd {
	cmd := exec.Command("env", "FAILS="+failingLinter, "bash", "test/tools/lint.sh", base, "golangci-lint", "oxlint")
	cmd.Dir = dir
	return cmd
}

func TestLintChecksOnlyNewCode(t *testing.T) {
	dir := newLintCheckout(t)
	calls := strings.Join([]string{
		"golangci-lint run --new-from-rev=base ./...",
		"oxlint --type-aware --deny-warnings -- new page.tsx",
		"shellcheck --external-sources -- hook uncommitted.sh",
		"lint: checked",
	}, "\n")
	wantOutput(t, lintCommand(dir, "base", ""), true, calls)

	for _, linter := range []string{"golangci-lint", "oxlint", "shellcheck"} {
		wantOutput(t, lintCommand(dir, "base", linter), false, calls)
	}
}

func TestLintNeedsTheHistory(t *testing.T) {
	dir := newLintCheckout(t)
	wantOutput(t, lintCommand(dir, strings.Repeat("1", 40), ""), false, "git fetch --unshallow")
}
