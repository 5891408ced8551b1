// Command bench benchmarks berth on this machine. Each timing is paired with a baseline from the same run, such as
// plain containerd or bare Raft. It prints a table and writes build/bench.json and build/cost.svg. A full run with no
// failures also updates docs/performance.md. With arguments, it runs only the steps whose names contain one of them,
// and writes no JSON.
//
// It requires root and the binaries from "make build". It fails on errors, never on slow results. Every step cleans up
// after itself, even if interrupted.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

const output = "build/bench.json"

// Environment variables.
const (
	profileEnv = "BERTH_BENCH_PROFILE" // path for a CPU profile of the last step; steps for memory also write PATH.heap
	tinyEnv    = "BERTH_BENCH_TINY"    // not empty: the steps only show that they work, and their figures mean nothing
	stepEnv    = "BERTH_BENCH_STEP"    // set by this program: the step that the process runs
)

var isTiny = os.Getenv(tinyEnv) != ""

// sized returns the size of a measurement.
func sized[T any](full, tiny T) T {
	if isTiny {
		return tiny
	}
	return full
}

func main() {
	against := flag.String("against", "", "a commit whose steps run in turns with those of this tree, as the baseline")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *against, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, against string, words []string) error {
	if name := os.Getenv(stepEnv); name != "" {
		return runStep(ctx, name)
	}
	selected, err := selectSteps(words)
	if err != nil {
		return err
	}
	measure := measureStep
	if against != "" {
		other, err := buildCommit(ctx, against)
		if err != nil {
			return err
		}
		measure = other.compare
	}
	results, err := measureAll(ctx, selected, measure)
	err = errors.Join(err, printTable(os.Stdout, results))
	if against != "" || isTiny || ctx.Err() != nil {
		return err
	}
	if err = errors.Join(err, writePlot(results)); len(words) > 0 {
		return err
	}
	if err = errors.Join(err, writeJSON(output, results)); err != nil {
		return err
	}
	return writePage(ctx, results)
}

// measureAll goes on after a failed step, which gets a row that says so.
func measureAll(ctx context.Context, selected []step, measure func(context.Context, step) ([]result, error)) (all []result, failures error) {
	for _, s := range selected {
		began := time.Now()
		fmt.Fprintf(os.Stderr, "bench: %s …", s.name)
		results, err := measure(ctx, s)
		fmt.Fprintf(os.Stderr, " %.1f s\n", time.Since(began).Seconds())
		if all = append(all, results...); ctx.Err() != nil {
			return all, errors.Join(failures, errors.New("interrupted; no file was written"))
		}
		if err != nil {
			all = append(all, newResult("FAILED: "+s.name, 0, "–").with("no error", false))
			failures = errors.Join(failures, fmt.Errorf("%s: %w", s.name, err))
		}
	}
	return all, failures
}
