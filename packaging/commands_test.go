package packaging_test

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"berth/test/support/need"
	"berth/test/support/tier"
)

// These tests run the scripts behind "make demo", "make test" and the gate in a copy, beside stubs of programs.

// newCheckout returns a folder with copies of some files of the module, and with shell scripts. Its folder bin comes
// first in PATH.
func newCheckout(t *testing.T, scripts map[string]string, copies ...string) string {
	t.Helper()
	dir, files := t.TempDir(), fstest.MapFS{}
	for _, name := range copies {
		text, err := os.ReadFile("../" + name)
		if err != nil {
			t.Fatal(err)
		}
		files[name] = &fstest.MapFile{Data: text}
	}
	for name, script := range scripts {
		files[name] = &fstest.MapFile{Data: []byte("#!/bin/bash\n" + script), Mode: 0o755}
	}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+"/bin:/usr/bin:/bin")
	return dir
}

func wantOutput(t *testing.T, cmd *exec.Cmd, ok bool, want string) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); ok != (err == nil) || !strings.Contains(string(out), want) {
		t.Errorf("%s: want ok = %v and %q, got %v:\n%s", cmd, ok, want, err, out)
	}
}

func TestUnusableGo(t *testing.T) {
	for script, want := range map[string]string{"exit 1": "go doesn't work", "echo": "go doesn't work", "echo go1.9.9": "found Go 1.9.9"} {
		dir := newCheckout(t, map[string]string{"bin/go": script}, "packaging/prepare.sh")
		wantOutput(t, exec.Command("bash", dir+"/packaging/prepare.sh", "build"), false, want)
	}
}

// On macOS, neither command may get as far as a script that needs a newer bash or GNU tools.
func TestMacOS(t *testing.T) {
	need.Programs(t, "make")
	dir := newCheckout(t, map[string]string{
		"bin/uname": "echo Darwin", "packaging/prepare.sh": "echo syntax error; exit 2", "test/support/need/root.sh": "echo no root",
	}, "Makefile", "packaging/toolpath.sh", "packaging/require-linux.sh")

	for _, target := range []string{"demo", "test"} {
		wantOutput(t, exec.Command("make", "-C", dir, target), false, "make "+target+" needs Linux, and this is macOS")
	}

	// The guide has the command that make prints.
	out, _ := exec.Command("make", "-C", dir, "demo").CombinedOutput() // checked above
	guide := strings.Join(strings.Fields(readFile(t, "../docs/getting-started/try.md")), " ")
	command := regexp.MustCompile(`(?s)docker build .*?\n\n`).FindString(string(out))
	if command == "" || !strings.Contains(guide, strings.Join(strings.Fields(command), " ")) {
		t.Errorf("the guide doesn't have the command %q", command)
	}
}

func TestNearlyFullDisk(t *testing.T) {
	for _, c := range []struct {
		target  string
		freeMiB int
		want    string
	}{
		{"demo", 511, "has 511 MiB free, and make demo needs 512 MiB"},
		{"demo", 1023, "not enough disk space for Go's build cache"},
		{"demo", 1024, "found Node.js 1.0.0"}, // the next check
		{"test", 3071, "has 3071 MiB free, and make test needs 3072 MiB"},
		{"test", 3072, "found Node.js 1.0.0"},
	} {
		dir := newCheckout(t, map[string]string{
			"bin/go":   `if [[ $2 == GOVERSION ]]; then echo go1.99.0; else echo "$PWD/new/cache"; fi`,
			"bin/stat": fmt.Sprintf("echo '%d * 1048576'", c.freeMiB),
			"bin/node": "echo v1.0.0", "bin/npm": "",
		}, "packaging/prepare.sh")
		wantOutput(t, exec.Command("bash", dir+"/packaging/prepare.sh", "build", c.target), false, c.want)
	}
}

func TestGoOfTheCallerOfSudo(t *testing.T) {
	dir := newCheckout(t, map[string]string{"bin/go": "", "bin/sudo": `SUDO_USER=anna PATH=/usr/bin:/bin "$@"; exit`}, "packaging/toolpath.sh")
	cmd := exec.Command("env", "-u", "SUDO_USER", "sudo", "sh", "-c", `PATH=$(bash "$0"); command -v go`, dir+"/packaging/toolpath.sh")
	wantOutput(t, cmd, true, dir+"/bin/go")
}

func TestInterruptedDemoFails(t *testing.T) {
	tier.Gate(t)
	need.Root(t)
	for _, signal := range []string{"INT", "TERM", "HUP", "ALRM", "PIPE"} {
		dir := newCheckout(t, map[string]string{
			"bin/berthd": "kill -" + signal + " $PPID; exec sleep 60", "bin/berth": "", "bin/go": "",
		}, "test/tools/demo/demo.sh", "test/tools/demo/harness.sh", "test/tools/demo/checks.sh", "test/tools/demo/project/fit.awk")
		wantOutput(t, exec.Command("env", "--default-signal", "bash", dir+"/test/tools/demo/demo.sh"), false, `demo: FAILED in step "Setup"`)
	}
}

func TestGateScript(t *testing.T) {
	for _, c := range []struct {
		make, whyNoContainers string
		ok                    bool
		want                  string
	}{
		{"", "", true, "ci: passed"},
		{"", "no root", false, "FAILED: no root"},
		{"[[ $1 != demo ]]", "", false, "FAILED: make demo"},
		{"[[ $1 != test ]]", "", false, "FAILED: make test"}, // an old result doesn't count
		{"[[ $1 != test-gate ]]", "", false, "FAILED: see the lines above"},
		{"echo {} >build/test-result.json; [[ $1 != test ]]", "", true, "make test-gate TEST_RESULT=build/test-result.json"},
	} {
		dir := newCheckout(t, map[string]string{"bin/make": c.make,
			"test/support/need/root.sh": "echo " + c.whyNoContainers, "build/test-result.json": ""}, ".ci/run", "README.md")
		wantOutput(t, exec.Command("bash", dir+"/.ci/run"), c.ok, c.want)
	}
}

func TestDeletedWebSourceCausesRebuild(t *testing.T) {
	need.Programs(t, "make")
	dir := newCheckout(t, map[string]string{"bin/npm": "echo npm $*", "web/src/jobs/old.ts": "", "web/dist/index.html": "",
		"web/node_modules/.package-lock.json": "", "test/support/need/root.sh": ""},
		"Makefile", "packaging/toolpath.sh", "web/build.mjs", "web/cycles.mjs", "web/tsconfig.json", "web/package-lock.json", "docs/openapi/native.json")
	makeAfter := func(change string) *exec.Cmd {
		return exec.Command("sh", "-ec", `cd "$0"; find . -exec touch -d 2020-01-01 {} +; `+change+"; LC_ALL=C make web/dist/index.html", dir)
	}
	wantOutput(t, makeAfter("true"), true, "is up to date")
	wantOutput(t, makeAfter("rm web/src/jobs/old.ts"), true, "npm run --silent build")
}

// TestMissingCompilerWithDnf checks the names of the packages, and that only "make install" calls sudo.
func TestMissingCompilerWithDnf(t *testing.T) {
	dir := newCheckout(t, map[string]string{
		"bin/go":   `if [[ $2 == GOVERSION ]]; then echo go1.99.0; else echo "$PWD"; fi`,
		"bin/stat": "echo '9999 * 1048576'", "bin/node": "echo v99.0.0", "bin/npm": "",
		"bin/id": "echo 1000", "bin/sudo": "echo sudo $*", "bin/dnf": "", "bin/rpm": "",
	}, "packaging/prepare.sh")

	// Hide the files that mark Debian and its headers.
	const script = `sed -i -E 's,-e /(etc/debian_version|usr/include),-e /missing,' "$0"; bash "$0" "$1"`
	prepare := func(purpose string) *exec.Cmd {
		return exec.Command("sh", "-c", script, dir+"/packaging/prepare.sh", purpose)
	}
	wantOutput(t, prepare("runtime"), false, "Run: sudo dnf install glibc-devel libseccomp-devel")
	wantOutput(t, prepare("install"), true, "sudo dnf install --quiet --assumeyes glibc-devel libseccomp-devel")
}
