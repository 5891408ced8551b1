package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"

	"berth/test/support/tier"
)

// maxByChance is the number of tests that may fail by chance in one run of the gate.
const maxByChance = 3

// invariantPackages matches the packages that keep writes, holders and money right. Their tests don't depend on real
// time, so each failure counts as a broken invariant.
var invariantPackages = regexp.MustCompile(`^((state|scheduler)(/.*)?|agent|cluster/leader|cluster/raftstore)$`)

// neverByChance matches the output of a failure that shows a fault of berth, however rare it is.
var neverByChance = regexp.MustCompile(crash.String() + `|\[rapid\] (failed|panic|flaky)|` + regexp.QuoteMeta(tier.InvariantMessage))

// repeatFailed runs each failed test again. A test that passes then has failed by chance. Nothing is
// repeated if the gate fails anyway.
func (r *runner) repeatFailed() {
	switch {
	case slices.ContainsFunc(r.Failed, func(p problem) bool {
		return !p.MayBeByChance || invariantPackages.MatchString(p.Where)
	}):
		r.addNote("not repeated: a race, a panic, an invariant, an attack, a skip and a failure outside of a test get no second chance")
		return
	case len(r.Failed)+len(r.ByChance) > maxByChance:
		r.addNote("not repeated: more than %d tests have failed", maxByChance)
		return
	}

	for len(r.Failed) > 0 && r.passesAgain(r.Failed[0]) {
		r.ByChance = append(r.ByChance, r.Failed[0])
		r.Failed = r.Failed[1:]
	}
}

// passesAgain runs a test alone, and then with the other tests of its package: they may be the cause, and a package
// looks for leaks only after all its tests have passed.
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

	for _, names := range [][]string{{p.Test}, r.namesByPackage(b)[p.Where]} {
		again := r.runPackage(b, built, p.Where, names)
		if again.refuseLeftOut(); len(again.Failed) > 0 {
			r.addNewFailures(again.Failed)
			r.addNote("%s was repeated, and its package failed again", p.Test)
			return false
		}
	}

	r.addNote("%s was repeated twice, and passed: find the cause, or move the test to make test-full", p.Test)
	return true
}
