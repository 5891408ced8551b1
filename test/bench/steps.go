package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime/pprof"
	"slices"
	"strings"
)

// step is one measurement. Each step gets a new process and a new host, so no step measures what another step has left,
// and a crash loses only the results of one step.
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
	{"long queue and history", false, (*host).measureHistory},
	{"one line to the registry for many nodes", false, withoutHost(measureUplink)},
	{"a gang on two nodes", false, withoutHost(measureGang)},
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
	{"edit-run loop", true, (*host).measureEditLoop},
	{"services", true, (*host).measureServices},
	{"reads", true, (*host).measureReads},
	{"first leader", true, (*host).measureFirstLeader},
	{"an idle berthd", true, (*host).measureIdle},
}

func withoutHost(measure func(context.Context) ([]result, error)) func(*host, context.Context) ([]result, error) {
	return func(_ *host, ctx context.Context) ([]result, error) { return measure(ctx) }
}

// selectSteps returns the steps whose names have one of the words; without words, all steps.
func selectSteps(words []string) ([]step, error) {
	selected := slices.DeleteFunc(slices.Clone(steps), func(s step) bool {
		return len(words) > 0 && !slices.ContainsFunc(words, func(word string) bool { return strings.Contains(s.name, word) })
	})
	if len(selected) > 0 {
		return selected, nil
	}
	names := ""
	for _, s := range steps {
		names += "\n  " + s.name
	}
	return nil, fmt.Errorf("no step has one of the words %q in its name; the steps are:%s", words, names)
}

// measureStep runs a step in a new process. After an error, the result has the rows that were measured before.
func measureStep(ctx context.Context, s step) (results []result, err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := interruptibleCommand(ctx, self)
	cmd.Env = append(os.Environ(), stepEnv+"="+s.name)
	text, err := cmd.Output()
	return results, errors.Join(err, json.Unmarshal(text, &results))
}

// interruptibleCommand returns a command that gets SIGINT when ctx ends, so that it can remove its containers and mounts.
func interruptibleCommand(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stderr, cmd.Cancel = os.Stderr, func() error { return cmd.Process.Signal(os.Interrupt) }
	return cmd
}

// runStep runs a step in this process, and prints its results as JSON.
func runStep(ctx context.Context, name string) error {
	s := steps[slices.IndexFunc(steps, func(s step) bool { return s.name == name })]
	if path := os.Getenv(profileEnv); path != "" {
		f, err := os.Create(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	results, err := s.runOnNewHost(ctx)
	return errors.Join(err, json.NewEncoder(os.Stdout).Encode(results))
}

// writeHeapProfile writes what the latest garbage collection has found, if profiles are wanted.
func writeHeapProfile() error {
	path := os.Getenv(profileEnv)
	if path == "" {
		return nil
	}
	f, err := os.Create(path + ".heap")
	if err != nil {
		return err
	}
	return errors.Join(pprof.WriteHeapProfile(f), f.Close())
}

func (s step) runOnNewHost(ctx context.Context) (results []result, err error) {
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
