package main

import (
	"fmt"
	"time"
)

// budgetRatio is the processor time that "make test" may use, as a multiple of the processor time of the reference
// work. Unlike a limit in seconds, a ratio holds on a slow machine too. docs/testing.md has the figures.
const budgetRatio = 9.0

// measureReference compiles a part of Go's standard library with an empty cache. This work depends neither on berth's
// size nor on what the machine has built before.
func (r *runner) measureReference() time.Duration {
	return r.runScript(`cache=$(mktemp -d); trap 'rm -r "$cache"' EXIT; GOCACHE=$cache GOFLAGS= CGO_ENABLED=0 go build net/http`)
}

// checkBudget judges the processor time in the result, which must be that of "make test".
func (r *result) checkBudget(reference time.Duration) {
	ratio := r.CPU.Seconds() / reference.Seconds()
	line := fmt.Sprintf("make test used %.0f CPU-s, %.1f times the reference of %.1f CPU-s; the budget is %.1f times",
		r.CPU.Seconds(), ratio, reference.Seconds(), budgetRatio)
	if ratio > budgetRatio {
		r.Failed = append(r.Failed, problem{Where: "budget", Why: []string{line, "make a test cheaper, or give it the mark tier.Gate"}})
		return
	}
	r.addNote("%s", line)
}
