// Package tier provides markers that control when a test runs. An unmarked test is a unit test: it doesn't need root,
// and "make test" runs it in parallel with other packages. Marked tests run one package at a time, both there and in
// the gate.
//
// A marker is a statement in the test function's body. In TestMain, it sets the default for the package. test/tools/runner
// reads markers from the source. "go test" runs a marked test only when -run selects it, e.g. "-run .". See
// docs/internals/testing.md for how to choose a tier.
package tier

import (
	"flag"
	"os"
	"testing"
)

// Subject is what a mark applies to: a test, or all tests of a package.
type Subject interface{ *testing.T | *testing.M }

// MainPath marks a test with real containers or real servers that "make test" runs.
func MainPath[S Subject](s S) { skipUnlessSelected(s, "make test") }

// Gate marks a test that .ci/run runs after "make test".
func Gate[S Subject](s S) { skipUnlessSelected(s, "make test-gate") }

// Full marks a test that only "make test-full" runs. area is a string literal, one of the areas in test/tools/runner/plans.go.
func Full[S Subject](s S, area string) { skipUnlessSelected(s, "make test-full AREA="+area) }

func skipUnlessSelected(subject any, command string) {
	if !flag.Parsed() {
		flag.Parse()
	}
	run := flag.Lookup("test.run").Value
	if run.String() != "" {
		return
	}
	switch s := subject.(type) {
	case *testing.T:
		s.Skipf("runs in %q, or with the flag -run", command)
	case *testing.M:
		_ = run.Set("^$") // a string flag accepts every value
		if flag.Lookup("test.bench").Value.String() == "" {
			os.Exit(s.Run()) // prints "no tests to run", without the setup of the package
		}
	}
}

// InvariantMessage is in the output of a failed test that has called Invariant.
const InvariantMessage = "this test checks an invariant, so the gate doesn't repeat it"

// Invariant says that a failure of the test can mean a lost write, a GPU with two holders, or wrong money. Such a fault
// may occur in only one run of many, so the gate gives the test no second chance. Helpers may call Invariant too.
func Invariant(t testing.TB) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(InvariantMessage)
		}
	})
}
