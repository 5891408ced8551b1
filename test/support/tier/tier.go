// Package tier provides marks that tell test/tools/runner when to run a test. A mark is a call to MainPath, Gate or
// Full directly in the body of a test function. The runner finds marks by parsing the source, which is why some of
// these functions are empty. A mark in TestMain sets the default for the package.
//
// An unmarked test is a unit test. It doesn't need root, and "make test" runs it in parallel with other packages.
// Marked tests run one package at a time. See docs/internals/testing.md for how to choose a mark.
package tier

import "testing"

// Subject is a testing.TB, or the *testing.M that stands for all tests of a package.
type Subject any

// MainPath marks a test that "make test" runs even though it uses real containers, servers or child processes. It has
// no effect on "go test".
func MainPath(Subject) {}

// Gate marks a test for the gate, the CI checks that .ci/run runs after "make test". It has no effect on "go test".
func Gate(Subject) {}

// Full marks a test that only "make test-full" runs. "go test" skips the test unless -run selects it. area names the
// part of "make test-full" that the test belongs to. It must be a string literal from test/tools/runner/plans.go.
func Full(s Subject, area string) {
	if _, wholePackage := s.(*testing.M); wholePackage {
		// Don't name the area, because some of the package's tests may have a different mark.
		SkipUnlessSelected(s, "this suite is slow")
		return
	}
	SkipUnlessSelected(s, `this test is slow, and belongs to "make test-full AREA=`+area+`"`)
}

// InvariantMessage appears in the output of a failed test that has called Invariant. The runner looks for it there.
const InvariantMessage = "this test checks an invariant, so the gate doesn't repeat it"

// Invariant declares that a failure of this test could mean a lost write, a GPU with two holders, a billing error or a
// successful attack. Such a bug may show up in only one run of many, so the gate never retries the test, even if only
// a subtest failed. Helpers may call Invariant too.
func Invariant(t testing.TB) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(InvariantMessage)
		}
	})
}
