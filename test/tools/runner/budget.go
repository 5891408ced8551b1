package main

import (
	"fmt"
	"go/format"
	goruntime "runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// budgetRatio is the processor time that "make test" may use, as a multiple of the processor time of the reference
// work. Unlike a limit in seconds, a ratio holds on a slow machine too.
const budgetRatio = 54_000

// referenceSource is the input of the reference work, which is to format this Go code.
var referenceSource = []byte("package p\n" + strings.Repeat("func f(a, b int) int { if a < b { return f(b, a) + 1 }; return a * b }\n", 300))

// measureReferenceDuring does the reference work twice a second while run runs, and returns its mean processor time.
// The speed of a virtual machine can change by a third within minutes, so a measurement before or after the tests
// would say little about them.
func measureReferenceDuring(run func()) time.Duration {
	done := make(chan struct{})
	go func() {
		defer close(done)
		run()
	}()
	var sum time.Duration
	for count := time.Duration(1); ; count++ {
		sum += measureReference()
		select {
		case <-done:
			return sum / count
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func measureReference() time.Duration {
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()
	before := threadTime()
	_, _ = format.Source(referenceSource) // the code is valid
	return threadTime() - before
}

func threadTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // Linux always has this clock
	return time.Duration(t.Nano())
}

// describeBudget and checkBudget are for the result of "make test".
func (r *result) describeBudget() string {
	budget := budgetRatio * r.Reference
	return fmt.Sprintf("make test used %.0f CPU-s, %.0f %% of its budget (%.0f CPU-s at the speed of this machine)",
		r.CPU.Seconds(), 100*r.CPU.Seconds()/budget.Seconds(), budget.Seconds())
}

func (r *result) checkBudget() {
	if r.CPU > budgetRatio*r.Reference {
		r.Failed = append(r.Failed, problem{Where: "budget", Why: []string{r.describeBudget(), "make a test cheaper, or give it the mark tier.Gate"}})
	}
}
