// Command bench measures what users wait for, next to a peer or a physical limit on the same machine. Its arguments
// are the steps to run (default: all). See DESIGN.md.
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
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	tinyEnv = "BERTH_BENCH_TINY" // if set, the steps only show that they work, and their numbers mean nothing
	stepEnv = "BERTH_BENCH_STEP" // set by this program: the step that the process runs
)

var isTiny = os.Getenv(tinyEnv) != ""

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

func run(ctx context.Context, names []string) (failures error) {
	all := stepNames()
	if i := slices.Index(all, os.Getenv(stepEnv)); i >= 0 {
		return steps[i].runAndSave(ctx)
	}
	if len(names) == 0 {
		names = all
	}
	for _, name := range names {
		if !slices.Contains(all, name) {
			return fmt.Errorf("unknown step %q (steps: %s)", name, strings.Join(all, " "))
		}
		_ = os.Remove(reportFile(name)) // a failed step must not show an earlier result
	}
	for _, name := range names {
		began := time.Now()
		if err := runInOwnProcess(ctx, name); err != nil {
			failures = errors.Join(failures, fmt.Errorf("step %s failed: %w", name, err))
		}
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
		fmt.Fprintf(os.Stderr, "bench: %s took %.0fs\n", name, time.Since(began).Seconds())
	}
	measured, _ := loadReports(names)
	fmt.Print(formatTable(measured.Results))
	if whole, complete := loadReports(all); complete && !isTiny {
		return errors.Join(failures, writePage(whole))
	}
	return failures
}

// runInOwnProcess keeps a step's garbage and crashes away from the other steps.
func runInOwnProcess(ctx context.Context, step string) error {
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Env, cmd.Stderr = append(os.Environ(), stepEnv+"="+step), os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // so that it cleans up
	return cmd.Run()
}
