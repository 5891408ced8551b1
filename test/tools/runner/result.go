package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"
)

// result is the outcome of tests and scripts.
type result struct {
	Passed   int // tests and subtests
	Cached   int // of those passed, the number that didn't have to run
	Failed   []problem
	LeftOut  []problem
	ByChance []problem     // failed once, and then passed alone
	CPU      time.Duration // used by the tests; reported, but never a reason to fail
	Notes    []string      // lines for the summary
}

// problem is a test, a package or a script that hasn't passed.
type problem struct {
	Where         string // package or script
	Test          string // empty: the problem isn't that of one test
	Why           []string
	MayBeByChance bool
}

func (r *result) add(other result) {
	r.Passed += other.Passed
	r.Failed = append(r.Failed, other.Failed...)
	r.LeftOut = append(r.LeftOut, other.LeftOut...)
	r.CPU += other.CPU
}

// addNewFailures leaves out the tests that are already listed as failed.
func (r *result) addNewFailures(problems []problem) {
	for _, p := range problems {
		if !slices.ContainsFunc(r.Failed, func(listed problem) bool { return listed.Where == p.Where && listed.Test == p.Test }) {
			r.Failed = append(r.Failed, p)
		}
	}
}

func (r *result) addNote(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *result) status() string {
	switch {
	case len(r.Failed) > 0:
		return "FAIL"
	case r.Passed == 0:
		return "left out"
	}
	return "ok"
}

// refuseLeftOut counts the tests that were left out as failed.
func (r *result) refuseLeftOut() {
	for _, p := range r.LeftOut {
		p.Why = []string{"it must run here, but was left out: " + p.Why[0]}
		r.Failed = append(r.Failed, p)
	}
	r.LeftOut = nil
}

// save writes the result to a file, unless an interrupt has made the result incomplete.
func (r *runner) save(file string) error {
	text, err := json.MarshalIndent(r.result, "", "\t")
	if err != nil || r.ctx.Err() != nil {
		return err
	}
	return os.WriteFile(file, text, 0o644)
}

func (r *runner) load(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("read the result of make test: %w", err)
	}
	return json.Unmarshal(text, &r.result)
}
