package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"

	"berth/test/support/tier"
)

// The gate (the checks that CI runs) gives a failed test a second chance, unless the failure points to a serious bug. A
// test that passes when repeated is flaky, or in the summary's words, has failed "by chance".

// maxFlakes is how many flaky failures one run of the gate tolerates.
const maxFlakes = 3

// invariantPackages matches the packages that are responsible for storing writes, assigning GPUs and billing. Their
// tests don't depend on real time, so a failure there is never treated as a flake.
var invariantPackages = regexp.MustCompile(`^((state|scheduler)(/.*)?|agent|cluster/leader|cluster/raftstore)$`)

// neverFlaky matches the output of failures that show a bug in berth, however rarely they happen: a panic, a data
// race, a failed property test (rapid), or a failed test that has called tier.Invariant.
var neverFlaky = regexp.MustCompile(
	crashReport.String() + `|\[rapid\] (failed|panic|flaky)|` + regexp.QuoteMeta(tier.InvariantMessage))

// repeatFailed reruns the failed tests, and moves those that now pass to ByChance. It reruns nothing if the gate would
// fail anyway.
func (r *runner) repeatFailed() {
	cannotRetry := func(p problem) bool { return !p.MayBeByChance || invariantPackages.MatchString(p.Where) }
	if slices.ContainsFunc(r.Failed, cannotRetry) {
		r.addNote("not repeated: a race, a panic, an invariant, an attack, a skip and a failure outside of a test get no second chance")
		return
	}
	if len(r.Failed)+len(r.ByChance) > maxFlakes {
		r.addNote("not repeated: more than %d tests have failed", maxFlakes)
		return
	}

	for len(r.Failed) > 0 {
		if !r.passesAgain(r.Failed[0]) {
			return
		}
		r.ByChance = append(r.ByChance, r.Failed[0])
		r.Failed = r.Failed[1:]
	}
}

// passesAgain reruns a test alone and then with the rest of its package, and reports whether it passed both times. The
// second run is needed because the other tests may be the cause, and because a package only checks for leaks after all
// of its tests have passed.
func (r *runner) passesAgain(p problem) bool {
	i := slices.IndexFunc(r.tests, func(t test) bool { return t.pkg == p.Where && t.name == p.Test })
	if i < 0 {
		return false
	}

	b := gateBatch(r.tests[i].tier)
	b.name = "repeat-" + p.Test
	fmt.Fprintf(r.out, "== repeating %s %s\n", p.Where, p.Test)
	built := r.build(b, []string{p.Where})
	defer os.RemoveAll(built.dir)

	alone := []string{p.Test}
	wholePackage := r.namesByPackage(b)[p.Where]
	for _, names := range [][]string{alone, wholePackage} {
		rerun := r.runPackage(b, built, p.Where, names)
		rerun.failLeftOut() // a skip doesn't count as a pass
		if len(rerun.Failed) > 0 {
			r.addNewFailures(rerun.Failed)
			r.addNote("%s was repeated, and its package failed again", p.Test)
			return false
		}
	}

	r.addNote("%s was repeated twice, and passed: find the cause, or move the test to make test-full", p.Test)
	return true
}
