package main

import (
	"context"
	"fmt"
	goruntime "runtime"
	"slices"
	"strings"
	"time"
)

// step sets up its own cluster and records one or more rows.
type step struct {
	name    string
	measure func(*bench)

	// optional is set for a step that needs a large download. It only runs when it's named.
	optional bool
}

var steps = []step{
	{name: "run", measure: measureRun},
	{name: "edit", measure: measureEditLoop},
	{name: "worker", measure: measureWorker},
	{name: "sweep", measure: measureSweep},
	{name: "containers", measure: countContainers},
	{name: "history", measure: measureHistory},
	{name: "instance", measure: measureInstance},
	{name: "weights", measure: measureWeights},
	{name: "idle", measure: measureIdleWrites},
	{name: "pull", measure: measurePull},
	{name: "move", measure: measureMove},
	{name: "backup", measure: measureBackup},
	{name: "gang", measure: measureGang},
	{name: "failover", measure: measureFailover},
	{name: "lists", measure: measureLists},
	{name: "throughput", measure: measureThroughput},
	{name: "model", measure: measureModelWake, optional: true},
	{name: "environments", measure: measureEnvironments, optional: true},
}

// stepTimeout leaves room for a first run's downloads and builds.
const stepTimeout = 30 * time.Minute

func stepNames() []string {
	var names []string
	for _, s := range steps {
		names = append(names, s.name)
	}
	return names
}

// selectSteps returns the named steps. Without names, it returns all that aren't optional.
func selectSteps(names []string) ([]step, error) {
	if len(names) == 0 {
		return slices.DeleteFunc(slices.Clone(steps), func(s step) bool { return s.optional }), nil
	}

	var selected []step
	for _, name := range names {
		s, err := findStep(name)
		if err != nil {
			return nil, err
		}
		selected = append(selected, s)
	}
	return selected, nil
}

func findStep(name string) (step, error) {
	i := slices.IndexFunc(steps, func(s step) bool { return s.name == name })
	if i < 0 {
		return step{}, fmt.Errorf("unknown step %q (steps: %s)", name, strings.Join(stepNames(), " "))
	}
	return steps[i], nil
}

// runAndSave replaces the step's report in dir. If the step fails, its earlier report stays.
func (s step) runAndSave(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	var outcome report
	err := runBench(ctx, func(b *bench) {
		outcome.Origin = b.origin()
		s.measure(b)
		outcome.Results = b.results
		if b.thinVolumes {
			outcome.Origin += ", without reserving the volumes' disk space"
		}
	})
	if err != nil {
		return err
	}
	return saveReport(dir, s.name, outcome)
}

// origin describes the commit, the date and the machine.
func (b *bench) origin() string {
	commit := b.output(b.command("git", "describe", "--always"))

	// The benchmark's own output doesn't change what's measured.
	changes := b.output(b.command("git", "status", "--porcelain", "--untracked-files=no", ":!docs", ":!"+resultsDir))
	if changes != "" {
		commit += "-dirty"
	}

	date := time.Now().Format(time.DateOnly)
	return fmt.Sprintf("commit %s on %s with %d CPUs (%s)", commit, date, goruntime.NumCPU(), goruntime.GOARCH)
}
