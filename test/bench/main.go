// Command bench measures the speed of berth on this host. Where a comparison is possible
// (containerd alone, plain Raft), both sides are measured in the same run. The command prints a
// table and writes build/bench.json. With words as arguments, the command runs only the steps
// whose names have one of the words, and writes no file. Only errors make the command fail,
// never a slow result. The command needs root and the binaries of "make build". Each step starts
// its own berthd and containerd, and removes all its resources at the end, also after an interrupt.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/pprof"
	"slices"
	"strings"
	"syscall"
	"time"
)

const output = "build/bench.json"

// profileEnv is the environment variable with the path for a CPU profile of this program.
const profileEnv = "BERTH_BENCH_PROFILE"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := profiled(func() error {
		if dir := os.Getenv(placeEnv); dir != "" {
			return placeMany(ctx, dir)
		}
		return bench(ctx, os.Args[1:])
	})
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func profiled(run func() error) error {
	path := os.Getenv(profileEnv)
	if path == "" {
		return run()
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := pprof.StartCPUProfile(f); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	return run()
}

// step is one measurement. Each step gets a new host, so no step measures what another step has left.
type step struct {
	name       string
	containers bool // the step needs containerd, berthd and an image
	run        func(*host, context.Context) ([]result, error)
}

var steps = []step{
	{"Apply of a start", false, withoutHost(measureApply)},
	{"money", false, withoutHost(measureMoney)},
	{"acknowledged writes, beside bare Raft", false, (*host).measureWrites},
	{"GPU starts on a thousand workers", false, (*host).measurePlaced},
	{"batch placements on a thousand workers", false, (*host).measureBatch},
	{"failover", false, (*host).measureFailover},
	{"assignments to a worker", false, (*host).measureAssignments},
	{"memory after many placements", false, (*host).measurePlacements},
	{"one line to the registry for many hosts", false, withoutHost(measureUplink)},
	{"a gang on two hosts", false, withoutHost(measureGang)},
	{"volumes, beside rsync and restic", false, withoutHost(measureVolumes)},
	{"container starts, beside containerd alone", true, (*host).measureStarts},
	{"starts with little processor time", true, (*host).measureSlowStarts},
	{"idle containers, beside containerd alone", true, (*host).measureIdleContainers},
	{"pulls, beside containerd alone", true, (*host).measurePulls},
	{"starts at once", true, (*host).measureManyStarts},
	{"creates", true, (*host).measureCreates},
	{"disk", true, (*host).measureDisk},
	{"forwarded ports", true, (*host).measureForwarding},
	{"forwarded ports with a delay", true, (*host).measureDelayedForwarding},
	{"copies of many files", true, (*host).measureCopies},
	{"reads", true, (*host).measureReads},
	{"first leader", true, (*host).measureFirstLeader},
	{"an idle berthd", true, (*host).measureIdle},
}

func withoutHost(measure func(context.Context) ([]result, error)) func(*host, context.Context) ([]result, error) {
	return func(_ *host, ctx context.Context) ([]result, error) { return measure(ctx) }
}

// bench runs all steps, or only the steps whose names have one of the words. After a failed step, the others still
// run.
func bench(ctx context.Context, words []string) error {
	selected := slices.DeleteFunc(slices.Clone(steps), func(s step) bool {
		return len(words) > 0 && !slices.ContainsFunc(words, func(word string) bool { return strings.Contains(s.name, word) })
	})
	if len(selected) == 0 {
		return fmt.Errorf("no step has one of the words %q in its name; the steps are:%s", words, stepNames())
	}
	var results []result
	var failed []error
	for _, s := range selected {
		began := time.Now()
		fmt.Fprintf(os.Stderr, "bench: %s …", s.name)
		more, err := s.measure(ctx)
		fmt.Fprintf(os.Stderr, " %.1f s\n", time.Since(began).Seconds())
		if ctx.Err() != nil {
			return errors.Join(errors.New("interrupted; nothing was written"), err)
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", s.name, err))
		}
		results = append(results, more...)
	}
	failed = append(failed, printTable(os.Stdout, results))
	if err := errors.Join(failed...); err != nil || len(words) > 0 {
		return err // build/bench.json is written only after a complete run
	}
	return writeJSON(output, results)
}

func stepNames() (names string) {
	for _, s := range steps {
		names += "\n  " + s.name
	}
	return names
}

// measure runs the step on a new host.
func (s step) measure(ctx context.Context) (results []result, err error) {
	h, err := newHost()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, h.close()) }()
	if s.containers {
		if err := h.setUp(ctx); err != nil {
			return nil, err
		}
	}
	return s.run(h, ctx)
}
