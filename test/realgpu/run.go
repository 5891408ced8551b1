package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"berth/test/support/hosts"
)

type options struct {
	out             io.Writer
	report          string   // path
	chosen          []string // indexes or UUIDs; empty: all unused GPUs
	installedSocket string   // where an installed berthd listens
	rack            hosts.Config
	steps           []step

	stepTimeout, timeout time.Duration

	onSignal func()                  // optional
	onHost   func(*hosts.Host) error // optional; called before anything runs on the new host
}

// step is one check. It returns details for the summary, and a skipped error if it doesn't apply to this machine.
type step struct {
	name string
	run  func(*suite, context.Context) (details string, err error)
}

// skipped says why a step doesn't apply.
type skipped string

func (s skipped) Error() string { return string(s) }

// setupSteps come first. If one fails, nothing else runs.
var setupSteps = []step{
	{"Find unused GPUs", (*suite).chooseGPUs},
	{"Start a private berthd", (*suite).startBerthd},
}

const intro = `Testing berth on this machine's GPUs. This takes about 5 minutes; Ctrl-C stops it and cleans up.
The test puts unused GPUs under load. It doesn't reset or reconfigure them.

`

// run runs all steps and reports whether they passed. However it ends, it cleans up and prints the report's path last.
func run(o options) (passed bool) {
	ctx, stop := o.newContext()
	defer stop()
	s := &suite{options: o, report: &report{path: o.report, began: time.Now()}}
	fmt.Fprint(o.out, intro)
	setupBroken := false
	for i, next := range slices.Concat(setupSteps, o.steps) {
		if setupBroken || ctx.Err() != nil {
			s.report.results = append(s.report.results, result{verdict: notRun, name: next.name})
		} else if s.runStep(ctx, next) == failed && i < len(setupSteps) {
			setupBroken = true
		}
	}
	if s.report.whyStopped = context.Cause(ctx); s.report.whyStopped != nil {
		fmt.Fprintln(o.out, "Stopping. Please wait for the cleanup and the report.")
	}
	ctx = context.WithoutCancel(ctx)
	s.runStep(ctx, step{"Collect diagnostics", (*suite).collect})
	s.runStep(ctx, step{"Clean up", (*suite).cleanUp})
	s.report.finished = true
	fmt.Fprintf(o.out, "\n%s\n", s.report.total())
	if err := s.report.save(); err != nil {
		fmt.Fprintf(o.out, "Can't write the report: %v\n", err)
		return false
	}
	fmt.Fprintf(o.out, "Please attach this file to a GPU test report, whatever the result:\n  %s\n", o.report)
	return s.report.isPassed()
}

// newContext returns a context that ends after a signal or the overall timeout. Further signals have no effect.
func (o *options) newContext() (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	timer := time.AfterFunc(o.timeout, func() { cancel(fmt.Errorf("timed out after %s", o.timeout)) })
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	go func() {
		select {
		case <-signals:
			if o.onSignal != nil {
				o.onSignal()
			}
			cancel(errInterrupted)
		case <-ctx.Done():
		}
	}()
	return ctx, func() {
		timer.Stop()
		signal.Stop(signals)
		cancel(nil)
	}
}

var errInterrupted = errors.New("interrupted")

// runStep saves the report before the step too, so that it names the step if the machine hangs.
func (s *suite) runStep(ctx context.Context, next step) verdict {
	ctx, cancel := context.WithTimeoutCause(ctx, s.stepTimeout, fmt.Errorf("timed out after %s", s.stepTimeout))
	defer cancel()
	r := s.report.begin(next.name)
	_ = s.report.save() // run reports the error of the last save
	began := time.Now()
	details, err := s.try(ctx, next)
	r.verdict, r.details = passed, details
	if reason, ok := errors.AsType[skipped](err); ok {
		r.verdict, r.details = skip, string(reason)
	} else if err != nil {
		r.verdict, r.details = failed, strings.TrimSpace(err.Error())
		if errors.Is(context.Cause(ctx), errInterrupted) {
			r.verdict, r.details = notRun, "interrupted"
		}
	}
	r.took = time.Since(began)
	fmt.Fprint(s.out, redact(r.String()))
	return r.verdict
}

func (s *suite) try(ctx context.Context, next step) (details string, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			s.report.log("panic", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return next.run(s, ctx)
}

// interruptibly stops waiting for work when ctx ends. A process that's stuck in the driver can't even be killed.
func interruptibly(ctx context.Context, work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		if err == nil || ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// final marks an error that waiting won't fix.
type final struct{ error }

const (
	pollInterval = 500 * time.Millisecond
	// awaitTimeout covers berthd's slowest poll of the driver (30s) several times, and a health check that hangs (2m).
	awaitTimeout = 150 * time.Second
)

// await calls check until it returns nil or a final error.
func await(ctx context.Context, check func() error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, awaitTimeout, fmt.Errorf("timed out after %s", awaitTimeout))
	defer cancel()
	for {
		err := check()
		if _, isFinal := errors.AsType[final](err); err == nil || isFinal {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case <-time.After(pollInterval):
		}
	}
}
