package runtimetest

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// leavesNothing fails the test if it leaks resources on the host. It calls leftovers to list those resources, once now
// and once at the end of the test, and compares the two lists. Call it before registering any other cleanup.
func leavesNothing[L any](t *testing.T, leftovers func(*testing.T) L) {
	t.Helper()
	before := leftovers(t)
	t.Cleanup(func() { // registered first, so it runs after the test's own cleanups
		if diff := cmp.Diff(before, leftovers(t)); diff != "" {
			t.Errorf("left on the host (-before +after):\n%s", diff)
		}
	})
}
