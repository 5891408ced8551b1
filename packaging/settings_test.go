package packaging_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/need"
)

// These tests check that the settings that a developer has for other projects don't break the build.

// newMakeCheckout returns a checkout in which make can build the web UI and the test runner with stubs of npm and go.
func newMakeCheckout(t *testing.T, npm, goCommand string) string {
	t.Helper()
	scripts := map[string]string{
		"bin/npm":                   npm,
		"bin/go":                    goCommand,
		"web/package-lock.json":     "",
		"web/src/main.ts":           "",
		"test/support/need/root.sh": "",
	}
	dir := newCheckout(t, scripts, "Makefile", "packaging/toolpath.sh")
	need.Programs(t, "make")
	return dir
}

func TestMakeIgnoresCDPATH(t *testing.T) {
	projects := t.TempDir()
	if err := os.Mkdir(filepath.Join(projects, "web"), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("CDPATH", projects)

	dir := newMakeCheckout(t, "test -e package-lock.json", "")
	wantOutput(t, exec.Command("make", "-C", dir, "web/node_modules/.package-lock.json"), true, "")
}

// npm leaves out the build tools if NODE_ENV is production, or if .npmrc says so.
func TestMakeInstallsWebBuildTools(t *testing.T) {
	dir := newMakeCheckout(t, `echo "$*" >&2`, "")
	wantOutput(t, exec.Command("make", "-C", dir, "web/node_modules/.package-lock.json"), true, "--include=dev --include=optional")
}

func TestMakeOverridesGoSettings(t *testing.T) {
	t.Setenv("CGO_ENABLED", "0")
	t.Setenv("GOWORK", "/home/anna/go.work")

	dir := newMakeCheckout(t, "", `echo "cgo $CGO_ENABLED, workspace $GOWORK"`)
	wantOutput(t, exec.Command("make", "-C", dir, "build/tools/test-runner"), true, "cgo 1, workspace off")
}

// With core.autocrlf, git would check out scripts with line endings that bash can't read.
func TestCheckoutKeepsLineEndings(t *testing.T) {
	const script = "packaging/prepare.sh"
	dir := newCheckout(t, nil, ".gitattributes", script)
	need.Programs(t, "git")

	checkOut := exec.Command("sh", "-ec", `git init -q; git add .; rm "$0"; git -c core.autocrlf=true checkout -- "$0"`, script)
	checkOut.Dir = dir
	checkOut.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"} // GIT_DIR would lead to another repository
	wantOutput(t, checkOut, true, "")

	if strings.Contains(readFile(t, filepath.Join(dir, script)), "\r\n") {
		t.Errorf("%s was checked out with CRLF line endings", script)
	}
}
