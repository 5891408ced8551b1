// Package need skips tests that can't run on this machine. "make test" lists them, with reasons, at the end. In the
// gate and "make test-full", a skip is a failure.
package need

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"berth/test/support/tier"
)

// LeftOut precedes the reason in the output of a test or a package that is left out.
const LeftOut = "left out: "

// DataHelp is the page that explains how to download third-party test data.
const DataHelp = "docs/internals/testing.md#external-test-data"

// UnitVariable is in the environment of the unit tests when test/tools/runner runs them.
const UnitVariable = "BERTH_UNIT_TESTS"

// rootScript is a script because the Makefile needs the same answer before anything is compiled.
//
//go:embed root.sh
var rootScript string

var whyNotRoot = sync.OnceValue(func() string {
	out, err := exec.Command("/bin/sh", "-c", rootScript).Output()
	if err != nil {
		return fmt.Sprint("test/support/need/root.sh: ", err)
	}
	return strings.TrimSpace(string(out))
})

// That leaves out a test, or in TestMain the whole package, unless a condition is true. reason says what is missing.
func That[S tier.Subject](s S, condition bool, reason string) {
	if condition {
		return
	}
	if t, ok := any(s).(*testing.T); ok {
		t.Skip(LeftOut + reason)
	}
	fmt.Printf("%s%s\ntesting: warning: no tests to run\n", LeftOut, reason) // the go command shows this warning beside "ok"
	os.Exit(0)
}

// Root requires the rights to create namespaces, mounts, cgroups and loop devices.
func Root[S tier.Subject](s S) {
	if os.Getenv(UnitVariable) != "" {
		panic("a test that needs root isn't a unit test: give it the mark tier.Gate")
	}
	That(s, whyNotRoot() == "", whyNotRoot())
}

// Programs requires programs, each given by its name in PATH or by its path.
func Programs[S tier.Subject](s S, names ...string) {
	for _, name := range names {
		_, err := exec.LookPath(name)
		That(s, err == nil, "the program "+name+" is missing")
	}
}

// Data requires third-party test data, and returns its directory from an environment variable.
func Data(t *testing.T, variable string) string {
	dir := os.Getenv(variable)
	That(t, dir != "", variable+" isn't set: see "+DataHelp)
	return dir
}

// Containers requires the rights and the programs with which berthd runs containers.
func Containers[S tier.Subject](s S) {
	Root(s)
	Programs(s, "containerd", "runc", "ip", "nft", "nsenter")
}
