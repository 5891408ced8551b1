package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	gpusim "berth/gpu/simulated"
	"berth/model"
	"berth/state"
)

var applyRounds = sized(20_000, 100) // measured starts

const (
	applyNode = "01980000-0000-7000-8000-00000000000a"
	otherRuns = 33 // active runs without a GPU, in addition to one run on each GPU except the last
)

// replica is a replicated state with one node of 8 GPUs. The benchmark applies log entries
// directly, without Raft.
type replica struct {
	store *state.Store
	index uint64
	clock time.Time
}

func newReplica() *replica {
	return &replica{store: state.New(), clock: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
}

// measureApply measures the two log entries of a start: the first admits the run, the second places the run on the
// node's last free GPU.
func measureApply(ctx context.Context) ([]result, error) {
	r := newReplica()
	free, err := r.fill(ctx)
	if err != nil {
		return nil, err
	}
	times, err := r.timeStarts(ctx, free, applyRounds)
	if err != nil {
		return nil, err
	}
	return []result{newResult("Apply a start command (median)", 1000*median(times), "µs").beside(measureReference()).ratioAtMost(0.5)}, nil
}

// timeStarts measures a number of starts of the instance "bench" on the free GPU. After each start, an entry that isn't
// measured ends the run.
func (r *replica) timeStarts(ctx context.Context, free string, rounds int) ([]time.Duration, error) {
	times := make([]time.Duration, rounds)
	for n := range times {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		id := fmt.Sprintf("01980000-0000-7000-9000-%012d", r.index)
		start, err := r.encode(&state.StartInstance{ID: "bench", Run: id}, user(id))
		if err != nil {
			return nil, err
		}
		place, err := r.encode(placeRun(id, onDevices(free)), leaderCaller)
		if err != nil {
			return nil, err
		}
		began := time.Now()
		_, startErr := r.applyEntry(start)
		_, placeErr := r.applyEntry(place)
		times[n] = time.Since(began)
		if err := errors.Join(startErr, placeErr, r.end(id, free)); err != nil {
			return nil, err
		}
	}
	return times, nil
}

// fill creates the node, its active runs and the instance to start, and returns the free GPU.
func (r *replica) fill(ctx context.Context) (free string, err error) {
	sim, err := gpusim.Parse("A100-SXM4-80GB:8")
	if err != nil {
		return "", err
	}
	inventory, err := gpusim.New(applyNode, sim).Inventory(ctx)
	if err != nil {
		return "", err
	}
	commands := []state.Command{
		&state.InitCluster{ID: "cluster", Name: "bench", Workspace: "lab"},
		&state.UpdateWorkspace{ID: "lab", Limits: model.LimitChanges{MaxConcurrentRuns: model.Some(int64(1000))}},
		r.report(model.Report{
			Facts:   &model.NodeFacts{Name: "host1", BootID: "boot", CPUMilli: 256_000, MemoryMiB: 1 << 20, StorageMiB: 1 << 24},
			Devices: &inventory, Ready: &model.Readiness{Ready: true},
		}),
	}
	last := len(inventory.Devices) - 1
	for _, d := range inventory.Devices[:last] {
		run := newRun("on-"+d.UUID[len(d.UUID)-12:], 1)
		commands = append(commands, run, placeRun(run.Run, onDevices(d.UUID)))
	}
	for n := range otherRuns {
		run := newRun(fmt.Sprintf("other-%d", n), 0)
		commands = append(commands, run, placeRun(run.Run, onDevices()))
	}
	stopped := newRun("bench", 1)
	stopped.Start = false
	for _, cmd := range append(commands, stopped) {
		if err := r.apply(cmd); err != nil {
			return "", err
		}
	}
	return inventory.Devices[last].UUID, nil
}

func placeRun(run string, at state.Suggestion) *state.PlaceRuns {
	return &state.PlaceRuns{Placements: []state.Placement{{Run: run, Suggestion: at}}}
}

func onDevices(uuids ...string) state.Suggestion {
	s := state.Suggestion{Node: applyNode}
	for _, uuid := range uuids {
		s.Devices = append(s.Devices, model.DeviceAllocation{UUID: uuid, Milli: 1000})
	}
	return s
}

func newRun(name string, gpus int) *state.CreateInstance {
	return &state.CreateInstance{
		ID: name, Workspace: "lab", Name: name, Template: model.TemplateRef{Name: "bench"}, Kind: model.KindInteractive,
		Resources: model.Resources{GPUCount: gpus, CPUMilli: 1000, MemoryMiB: 512, StorageMiB: 64},
		Spec:      model.RunSpec{Image: imageName, ImageDigest: "sha256:1", Command: []string{"/bin/stamp"}, StopGrace: 5, Stoppable: true},
		Start:     true, Run: "run-" + name,
	}
}

// end reports that a run has ended and that its GPU is free.
func (r *replica) end(id, device string) error {
	run := r.store.View().Run(id)
	if run == nil || run.Phase != model.PhaseAssigned {
		return fmt.Errorf("the start of run %s didn't place the run: %+v", id, run)
	}
	return r.apply(r.report(model.Report{
		Runs:     []model.RunReport{{Run: id, Epoch: run.Epoch, Phase: model.PhaseStopped, Reason: "stopped"}},
		Released: []model.DeviceRelease{{Device: device, Run: id, Epoch: run.Epoch}},
	}))
}

func (r *replica) report(report model.Report) *state.Report {
	report.Node, report.Stamp = applyNode, model.BootTimestamp{BootID: "boot", BoottimeMS: int64(r.index)}
	return &state.Report{Report: report}
}

func (r *replica) apply(cmd state.Command) error {
	by := user(fmt.Sprintf("request-%d", r.index))
	switch cmd.(type) {
	case *state.InitCluster, *state.PlaceRuns:
		by = leaderCaller
	case *state.Report:
		by = state.Caller{Role: model.RoleNode, Principal: applyNode}
	}
	return r.applyAs(cmd, by)
}

func (r *replica) applyAs(cmd state.Command, by state.Caller) error {
	entry, err := r.encode(cmd, by)
	if err != nil {
		return err
	}
	_, err = r.applyEntry(entry)
	return err
}

// encode encodes a log entry and advances the time by 1 ms, so that short-lived records expire
// as on a busy cluster.
func (r *replica) encode(cmd state.Command, by state.Caller) ([]byte, error) {
	r.clock = r.clock.Add(time.Millisecond)
	return state.Encode(cmd, by, r.clock)
}

func (r *replica) applyEntry(entry []byte) (state.Result, error) {
	r.index++
	res, err := r.store.Apply(r.index, entry)
	if err == nil && res.Err != nil {
		err = res.Err
	}
	return res, err
}

// leaderCaller is the caller of the commands that the leader proposes.
var leaderCaller = state.Caller{Role: model.RoleSystem}

// user returns an administrator as the caller of a request.
func user(request string) state.Caller {
	return state.Caller{RequestID: request, Principal: "alice", Role: model.RoleClusterAdmin}
}
