package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"
)

// result is the combined outcome of the tests and scripts that have run. "runner test" saves it as JSON for "runner
// gate" to check.
type result struct {
	Passed   int // number of tests and subtests that passed
	Cached   int // how many of Passed came from the cache
	Failed   []problem
	LeftOut  []problem     // skipped tests
	ByChance []problem     // flaky tests, which failed once and then passed
	CPU      time.Duration // CPU time used by the tests, which is reported but never causes a failure
	Notes    []string      // extra lines for the summary
}

// problem is a test, a package or a script that hasn't passed.
type problem struct {
	Where         string   // the package or script
	Test          string   // empty unless the problem is with a single test
	Why           []string // the lines that explain the failure, or the reason for the skip
	MayBeByChance bool     // the failure could be a flake, so CI may retry the test
}

// add merges the result of one package into r.
func (r *result) add(other result) {
	r.Passed += other.Passed
	r.Failed = append(r.Failed, other.Failed...)
	r.LeftOut = append(r.LeftOut, other.LeftOut...)
	r.CPU += other.CPU
}

// addNewFailures adds problems to Failed, except for tests that are already listed there.
func (r *result) addNewFailures(problems []problem) {
	for _, p := range problems {
		sameTest := func(listed problem) bool { return listed.Where == p.Where && listed.Test == p.Test }
		if !slices.ContainsFunc(r.Failed, sameTest) {
			r.Failed = append(r.Failed, p)
		}
	}
}

func (r *result) addNote(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// status returns the label for a package's status line.
func (r *result) status() string {
	switch {
	case len(r.Failed) > 0:
		return "FAIL"
	case r.Passed == 0:
		return "left out"
	}
	return "ok"
}

// failLeftOut turns all skipped tests into failures. It's for CI and "make test-full", where every test must run.
func (r *result) failLeftOut() {
	for _, p := range r.LeftOut {
		p.Why = []string{"it must run here, but was left out: " + p.Why[0]}
		r.Failed = append(r.Failed, p)
	}
	r.LeftOut = nil
}

// save writes the result to a file, unless an interrupt has left it incomplete.
func (r *runner) save(file string) error {
	text, err := json.MarshalIndent(r.result, "", "\t")
	if err != nil {
		return err
	}
	if r.ctx.Err() != nil {
		return nil
	}
	return os.WriteFile(file, text, 0o644)
}

// load reads a result that save has written.
func (r *runner) load(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read the result of make test: %w", err)
	}
	return json.Unmarshal(text, &r.result)
}
