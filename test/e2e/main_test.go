// Package e2e tests berthd with real binaries, containerd, runc and sockets. Only the GPUs are simulated.
package e2e

import (
	"os"
	"testing"

	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

func TestMain(m *testing.M) {
	tier.Gate(m)
	os.Exit(testdaemon.Main(m, "e2e"))
}

// daemon adds methods for the tests of this package.
type daemon struct{ *testdaemon.Daemon }

func newDaemon(t *testing.T, args ...string) *daemon {
	t.Helper()
	return &daemon{testdaemon.New(t, args...)}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s is %v, not %v", what, got, want)
	}
}
