// Package need skips tests that can't run on this machine, with a message that says how to fix that. "make test" lists
// the skipped tests at the end. In the CI gate and "make test-full", a skip counts as a failure.
//
// Most functions take a tier.Subject: pass a testing.TB to skip one test, or a *testing.M to skip the whole package.
package need

import (
	"cmp"
	"debug/elf"
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"berth/test/support/tier"
)

// DataHelp is the page that explains how to download third-party test data.
const DataHelp = "docs/internals/testing.md#external-test-data"

// UnitVariable is the environment variable that test/tools/runner sets when it runs the unit tests.
const UnitVariable = "BERTH_UNIT_TESTS"

// rootScript checks for root privileges. It's a script because the Makefile needs the same answer before anything is
// compiled.
//
//go:embed root.sh
var rootScript string

// whyNotRoot returns why this process lacks the privileges that Root requires, or "" if it has them.
var whyNotRoot = sync.OnceValue(func() string {
	out, err := exec.Command("/bin/sh", "-c", rootScript).Output()
	if err != nil {
		return fmt.Sprint("test/support/need/root.sh: ", err)
	}
	return strings.TrimSpace(string(out))
})

// That skips the test unless condition is true. In TestMain, it skips the whole package. reason says what is missing.
func That(s tier.Subject, condition bool, reason string) {
	if !condition {
		tier.Skip(s, reason)
	}
}

// IsRoot reports whether this process has the privileges that Root requires.
func IsRoot() bool {
	return whyNotRoot() == ""
}

// Root skips the test unless it has the privileges to create namespaces, mounts, cgroups and loop devices. It panics if
// the runner started the test as a unit test, because those must not need root.
func Root(s tier.Subject) {
	if os.Getenv(UnitVariable) != "" {
		panic("a test that needs root isn't a unit test: give it the mark tier.Gate")
	}
	That(s, IsRoot(), whyNotRoot())
}

// Programs skips the test unless the given programs are installed. Each name is either a path or is looked up in PATH.
func Programs(s tier.Subject, names ...string) {
	for _, name := range names {
		That(s, isInstalled(name), "the program "+name+" is missing: install it, or add its directory to PATH")
	}
}

// SSH skips the test unless there is a working OpenSSH client.
func SSH(s tier.Subject) {
	Programs(s, "ssh")

	// A container can run with any user ID, but ssh exits at once if that ID has no account.
	output, err := exec.Command("ssh", "-V").CombinedOutput()
	That(s, err == nil, "ssh doesn't work for this user: "+strings.TrimSpace(string(output)))
}

func isInstalled(program string) bool {
	_, err := exec.LookPath(program)
	return err == nil
}

// Data returns the directory of third-party test data from the named environment variable. It skips the test if the
// variable isn't set.
func Data(t *testing.T, variable string) string {
	dir := os.Getenv(variable)
	That(t, dir != "", variable+" isn't set: see "+DataHelp)
	return dir
}

// Busybox skips the test unless there is a static busybox, which tests use to build images and root directories.
func Busybox(s tier.Subject) {
	path := cmp.Or(os.Getenv("BERTH_BUSYBOX"), "/bin/busybox")
	That(s, isStatic(path),
		path+" is missing or isn't static: install busybox-static, or set BERTH_BUSYBOX to a static busybox")
}

func isStatic(program string) bool {
	file, err := elf.Open(program)
	if err != nil {
		return false
	}
	defer file.Close()

	libraries, err := file.ImportedLibraries()
	return err == nil && len(libraries) == 0
}

// Containers skips the test unless it has the privileges and programs that berthd needs to run containers. It also
// skips the test unless -run selects it. Like berthd, these tests raise kernel limits and load an AppArmor profile,
// and nobody expects "go test ./..." to do that.
func Containers(s tier.Subject) {
	tier.SkipUnlessSelected(s, "tests with containers are slow, need root and change kernel settings")

	Root(s)
	hasRuntime := isInstalled("containerd") && isInstalled("runc")
	That(s, hasRuntime, `containerd or runc is missing: run "make build", and add bin/runtime to PATH`)
	Programs(s, "ip", "nft", "nsenter")
	Busybox(s)
}
