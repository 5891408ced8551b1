package main

import (
	"fmt"
	"go/format"
	goruntime "runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// budget limits the CPU time of a command's tests. Building the test binaries doesn't count, since its cost depends on
// the build cache.
type budget struct {
	command string
	ratio   time.Duration // multiple of the reference work; unlike a limit in seconds, it also holds on a slow machine
	advice  string
}

var (
	testBudget = budget{"make test", 24_000, "make a test cheaper, or mark it tier.Gate"}
	gateBudget = budget{"make test-gate", 115_000, "make a test cheaper, or mark it tier.Full"}
)

// usage is the CPU time of tests, and of the reference work that ran beside them.
type usage struct {
	CPU           time.Duration
	ReferenceCPU  time.Duration // total
	ReferenceRuns int
}

func (u usage) limit(b budget) time.Duration {
	return b.ratio * u.ReferenceCPU / time.Duration(max(u.ReferenceRuns, 1))
}

func (u usage) describe(b budget) string {
	return fmt.Sprintf("%s used %.0f CPU-s, %.0f%% of its budget (%.0f CPU-s on this machine)",
		b.command, u.CPU.Seconds(), 100*u.CPU.Seconds()/u.limit(b).Seconds(), u.limit(b).Seconds())
}

func (r *result) checkBudget(b budget) {
	if r.CPU > r.limit(b) {
		r.Failed = append(r.Failed, problem{Where: "budget", Why: []string{r.describe(b), b.advice}})
	}
}

// referenceSource is the input of the reference work, which is to format this Go code.
var referenceSource = []byte("package p\n" + strings.Repeat("func f(a, b int) int { if a < b { return f(b, a) + 1 }; return a * b }\n", 300))

// sampleReference does the reference work twice a second until stop is called. A virtual machine's speed can change by
// a third within minutes, so measuring before or after the tests would say little about them.
func (u *usage) sampleReference() (stop func()) {
	done := make(chan struct{})
	go func() {
		for {
			u.ReferenceCPU += measureReference()
			u.ReferenceRuns++
			select {
			case <-done:
				return
			case <-time.After(500 * time.Millisecond):
			}
		}
	}()
	return func() { done <- struct{}{} }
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
