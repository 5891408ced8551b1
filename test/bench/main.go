// Command bench measures what users wait for, next to a peer or a physical limit on the same machine. Its arguments
// are the steps to run (default: all that aren't optional). See DESIGN.md.
//
// It requires root and the binaries from "make build". It fails if a step couldn't measure, never on a slow result.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

const (
	tinyEnv = "BERTH_BENCH_TINY" // if set, the steps only show that they work, and their numbers mean nothing
	stepEnv = "BERTH_BENCH_STEP" // set by this program: the step that the process runs
)

var isTiny = os.Getenv(tinyEnv) != ""

// sized chooses between the real size of something and the one for tinyEnv.
func sized[T any](full, tiny T) T {
	if isTiny {
		return tiny
	}
	return full
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, names []string) error {
	dir := sized(resultsDir, "build/bench-tiny")
	if name := os.Getenv(stepEnv); name != "" {
		s, err := findStep(name)
		if err != nil {
			return err
		}
		return s.runAndSave(ctx, dir)
	}

	selected, err := selectSteps(names)
	if err != nil {
		return err
	}

	var finished []string
	var failures error
	for _, s := range selected {
		began := time.Now()
		err := runInOwnProcess(ctx, s.name)
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("step %s failed: %w", s.name, err))
			continue
		}
		fmt.Fprintf(os.Stderr, "bench: %s took %.0fs\n", s.name, time.Since(began).Seconds())
		finished = append(finished, s.name)
	}
	return errors.Join(failures, publish(dir, finished))
}

// runInOwnProcess keeps a step's garbage and crashes away from the other steps.
func runInOwnProcess(ctx context.Context, step string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Env = append(os.Environ(), stepEnv+"="+step)
	cmd.Stderr = os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // so that it cleans up
	return cmd.Run()
}

// publish prints the results of the finished steps, and updates the page with the latest results of all steps.
func publish(dir string, finished []string) error {
	measured, err := loadMeasurements(dir, finished)
	if err != nil {
		return err
	}
	fmt.Print(formatResults(measured))
	if isTiny {
		return nil
	}

	all, err := loadMeasurements(dir, stepNames())
	if err != nil {
		return err
	}
	return writePage(all)
}
