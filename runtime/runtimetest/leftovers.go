package runtimetest

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// leavesNothing checks at the end of the test that the host has the same resources as before
// the test.
func leavesNothing[L any](t *testing.T, leftovers func(*testing.T) L) {
	t.Helper()
	before := leftovers(t)
	t.Cleanup(func() { // registered first, so it runs after the test's own cleanups
		if diff := cmp.Diff(before, leftovers(t)); diff != "" {
			t.Errorf("left on the host (-before +after):\n%s", diff)
		}
	})
}
