package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"
)

// bench is to a step what testing.T is to a test. Steps don't return errors: check, must and expect abort them, and
// may only be called from the step's goroutine.
type bench struct {
	ctx      context.Context
	dir      string // deleted after the step
	results  []result
	cleanups []func(context.Context) error

	// thinVolumes is set if the step's nodes don't reserve disk space for volumes. See needVolumes.
	thinVolumes bool
}

// failure is the panic that aborts a step.
type failure struct{ error }

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// expect verifies that the measured work really happened.
func expect[T comparable](what string, got, want T) {
	if got != want {
		check(fmt.Errorf("%s: got %v, want %v", what, got, want))
	}
}

// runBench runs a step and then its cleanups, and returns the error that aborted the step.
func runBench(ctx context.Context, measure func(*bench)) (err error) {
	b := &bench{ctx: ctx}
	defer func() {
		switch p := recover().(type) {
		case nil:
		case failure:
			err = p.error
		default:
			err = fmt.Errorf("%v\n%s", p, debug.Stack())
		}

		for _, cleanup := range slices.Backward(b.cleanups) {
			err = errors.Join(err, cleanup(context.WithoutCancel(ctx)))
		}
	}()

	b.dir = must(os.MkdirTemp("", "berth-bench"))
	b.cleanup(func(context.Context) error { return os.RemoveAll(b.dir) })
	measure(b)
	return nil
}

func (b *bench) cleanup(f func(context.Context) error) { b.cleanups = append(b.cleanups, f) }

// record saves the samples of a row, which rows.go must list.
func (b *bench) record(row string, berth, baseline samples, others ...peer) {
	must(rowIndex(row))
	b.results = append(b.results, result{Row: row, Berth: berth, Baseline: baseline, Others: others})
}

// sampler does the work once and returns its measurement. It's nil for a peer that couldn't be installed.
type sampler func() float64

// interleave returns the samples of each side. The sides take turns in alternating order, so that a change in the
// machine's speed affects all of them.
func (b *bench) interleave(rounds int, sides ...sampler) []samples {
	all := make([]samples, len(sides))
	for round := range sized(rounds, 1) {
		for turn := range sides {
			side := turn
			if round%2 == 1 {
				side = len(sides) - 1 - turn
			}
			if sides[side] == nil {
				continue
			}

			b.settle()
			all[side] = append(all[side], sides[side]())
		}
	}
	return all
}

// settle waits up to a second for the machine to be mostly idle. Otherwise, berth's cleanup after a command would slow
// down the peer's next sample.
func (b *bench) settle() {
	const interval = 40 * time.Millisecond
	for range sized(time.Second/interval, 0) {
		before := machineBusyTime()
		time.Sleep(interval)
		if machineBusyTime()-before <= interval/4 {
			break
		}
	}
	check(b.ctx.Err())
}

func machineBusyTime() time.Duration {
	cpu, disk := machineTimes()
	return cpu + disk
}

// machineTimes returns how long all CPUs together have worked, and waited for a disk.
func machineTimes() (working, waiting time.Duration) {
	var user, nice, system, idle, disk time.Duration
	must(fmt.Sscanf(readFile("/proc/stat"), "cpu %d %d %d %d %d", &user, &nice, &system, &idle, &disk))

	const tick = 10 * time.Millisecond // the unit of /proc/stat
	return (user + nice + system) * tick, disk * tick
}

// await polls a condition. The pause grows with the wait, so it adds at most 2% to a time, and little load.
func (b *bench) await(what string, done func() bool) {
	const (
		timeout  = 4 * time.Minute
		minPause = time.Millisecond
		maxPause = 50 * time.Millisecond
	)

	began := time.Now()
	for !done() {
		check(b.ctx.Err())
		waited := time.Since(began)
		if waited > timeout {
			check(fmt.Errorf("timed out waiting for %s", what))
		}
		time.Sleep(min(minPause+waited/50, maxPause))
	}
}

// timeOf returns how many seconds work takes.
func timeOf(work func()) float64 {
	began := time.Now()
	work()
	return time.Since(began).Seconds()
}

func readFile(path string) string { return string(must(os.ReadFile(path))) }

// writeFile creates a file and its directories, and returns its path.
func writeFile(path, text string) string {
	check(os.MkdirAll(filepath.Dir(path), 0o755))
	check(os.WriteFile(path, []byte(text), 0o644))
	return path
}
