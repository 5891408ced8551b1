// Package tier provides the marks that tell test/tools/runner when to run a test. An unmarked test is a unit test. It
// doesn't need root, and "make test" runs it in parallel with other packages. Marked tests run one package at a time.
//
// A mark is a statement in the test function's body, which the runner reads from the source. In TestMain, it sets the
// default for the package. See docs/internals/testing.md for how to choose one.
package tier

import "testing"

// Subject is a testing.TB, or the *testing.M that stands for all tests of a package.
type Subject any

// MainPath marks a test that "make test" runs even though it uses real containers, servers or child processes. It has
// no effect on "go test".
func MainPath(Subject) {}

// Gate marks a test that .ci/run runs after "make test". It has no effect on "go test".
func Gate(Subject) {}

// Full marks a test that only "make test-full" runs. "go test" skips it unless -run selects it. area is a string
// literal, one of the areas in test/tools/runner/plans.go.
func Full(s Subject, area string) {
	if _, wholePackage := s.(*testing.M); wholePackage {
		SkipUnlessSelected(s, "this suite is slow") // Some of its tests may have another mark.
		return
	}
	SkipUnlessSelected(s, `this test is slow, and belongs to "make test-full AREA=`+area+`"`)
}

// InvariantMessage appears in the output of a failed test that has called Invariant.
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
