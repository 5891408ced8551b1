// Package simhost simulates the demo's nodes. Like the agent on a real node, a Host picks up the runs that the cluster
// assigns to it and reports on their progress, but it starts no containers. A run's utilization, output and files are
// computed from a [Program] and the time.
package simhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	goruntime "runtime"
	"slices"
	"sync"
	"time"

	"berth/gpu"
	"berth/gpu/simulated"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// Cluster is the cluster state that a Host reads and reports to.
type Cluster interface {
	View() state.View
	Propose(ctx context.Context, cmd state.Command, by state.Caller) (state.Result, error)
}

// Config describes a simulated node. All fields are required.
type Config struct {
	ID, Name  string
	Address   string // the IP address for multi-node jobs
	GPUs      string // in the format accepted by [simulated.Parse]
	Version   string
	Images    []string // references to the images already on the node
	Cluster   Cluster
	Nodes     func() []*Host // returns all nodes in the cluster
	Now       func() time.Time
	Heartbeat func(model.Heartbeat)
	ProgramOf func(*model.Run) Program // called once per run, when it starts
}

// Host is a simulated node and its agent. The methods that implement [model.NodeService] are safe for concurrent use.
// The others must only be called by one goroutine at a time.
type Host struct {
	Config
	model     simulated.Model // the model of the node's GPUs
	inventory gpu.Inventory
	bootedAt  time.Time
	cleared   map[string]gpu.Epoch // the last request to clear each GPU's faults, keyed by UUID

	mu         sync.Mutex
	containers map[string]container // keyed by run ID, including finished runs
}

// container is the node's record of a run that has started.
type container struct {
	Program
	run            *model.Run // the run as it was when it started
	name           string     // the instance's name
	seed           uint64     // makes each instance's simulated numbers different
	started, ended time.Time  // ended is zero until the run finishes
	finalLogLine   string     // the error that the run printed before it failed, if any
}

// ageAt returns how long the container has been running as of now or, if it has finished, how long it ran.
func (c *container) ageAt(now time.Time) time.Duration { return cmp.Or(c.ended, now).Sub(c.started) }

const bootID = "demo"

// Boot creates a simulated node and adds it to the cluster.
func Boot(ctx context.Context, c Config) (*Host, error) {
	sim, err := simulated.Parse(c.GPUs)
	if err != nil {
		return nil, err
	}

	h := &Host{
		Config:     c,
		model:      sim.Model,
		bootedAt:   c.Now().Add(-time.Minute),
		cleared:    map[string]gpu.Epoch{},
		containers: map[string]container{},
	}

	if h.inventory, err = simulated.New(c.ID, sim).Inventory(ctx); err != nil {
		return nil, err
	}

	var images []model.NodeImage
	for _, reference := range c.Images {
		images = append(images, imageOf(reference))
	}

	const storageMiB = 28 << 20
	return h, h.report(ctx, &model.Report{
		Facts: &model.NodeFacts{
			Name:           c.Name,
			BootID:         bootID,
			Version:        c.Version,
			ClusterVersion: state.Version,
			Kernel:         "simulated",
			Arch:           goruntime.GOARCH,
			Runtime:        "simulated",
			GPUNodePercent: 75,
			CPUMilli:       128_000,
			MemoryMiB:      1 << 20,
			StorageMiB:     storageMiB,
			MaxStorageMiB:  storageMiB,
			GangAddress:    c.Address,
			GangInterface:  h.gangInterface(),
			GPUSource:      h.inventory.Source,
			DriverVersion:  h.inventory.DriverVersion,
			CUDAVersion:    h.inventory.CUDAVersion,
		},
		Devices: &h.inventory,
		Images:  &images,
		Ready:   &model.Readiness{Ready: true},
		Shares: &[]model.Share{{
			Name:     "datasets",
			Path:     "/srv/datasets",
			ReadOnly: true,
			SizeMiB:  100 << 20,
			FreeMiB:  37 << 20,
		}},
	})
}

// UUIDs returns the UUIDs of the GPUs, by index.
func (h *Host) UUIDs() (uuids []string) {
	for _, d := range h.inventory.Devices {
		uuids = append(uuids, d.UUID)
	}
	return uuids
}

// stamp returns the current time as the node reports it to the cluster, which is relative to when the node booted.
func (h *Host) stamp() model.BootTimestamp {
	return model.BootTimestamp{BootID: bootID, BoottimeMS: h.Now().Sub(h.bootedAt).Milliseconds()}
}

// report sends changes to the cluster, split over several reports if they don't fit in one.
func (h *Host) report(ctx context.Context, changes *model.Report) error {
	caller := state.Caller{Principal: h.ID, Role: model.RoleNode}
	remaining := *changes
	for {
		next, rest, complete := model.SplitReport(remaining)
		next.Node = h.ID
		next.Stamp = h.stamp()
		if _, err := h.Cluster.Propose(ctx, &state.Report{Report: next}, caller); err != nil {
			return fmt.Errorf("report status of node %s: %w", h.Name, err)
		}
		if complete {
			return nil
		}
		remaining = rest
	}
}

// BreakGPU reports a memory error on the GPU with the given index. Any run on that GPU fails at the next step.
func (h *Host) BreakGPU(ctx context.Context, index int) error {
	uuid := h.inventory.Devices[index].UUID
	return h.report(ctx, &model.Report{Health: []model.DeviceHealth{{
		Device:   uuid,
		Health:   gpu.Unhealthy,
		Reason:   gpu.ReasonDoubleBitECC,
		Severity: gpu.Broken,
		CanClear: true,
		Text: message.New("memory errors").
			Advise("To reset the GPU: `berth admin device repair %s/%d`. If you fixed it another way: `berth admin device clear %s`",
				gpu.NodePlaceholder, index, uuid),
	}}})
}

// RepairGPU reports that the GPU with the given index is healthy again.
func (h *Host) RepairGPU(ctx context.Context, index int) error {
	return h.report(ctx, &model.Report{Health: []model.DeviceHealth{{
		Device: h.inventory.Devices[index].UUID,
		Health: gpu.Healthy,
	}}})
}

// Step starts and stops runs as the cluster requests, sends a heartbeat, and reports what has changed.
func (h *Host) Step(ctx context.Context) error {
	view := h.Cluster.View()
	if view.Node(h.ID) == nil {
		return nil // someone has removed this node from the cluster
	}

	changes := h.confirmInstructions(view)
	beat := model.Heartbeat{Node: h.ID, Stamp: h.stamp()}
	var idleChanges []model.RunIdle
	for run := range view.NodeRuns(h.ID) {
		if awaitsVolume(view, run) {
			continue
		}

		c, hasStarted := h.container(run.ID)
		if !hasStarted && run.Phase.IsActive() {
			c = h.start(view, run, changes)
		}

		if final := h.finalReport(view, run, &c); final != nil {
			h.finish(run, c, final, changes)
			continue
		}

		// The run continues, so the heartbeat says how long it has been running, and when it must stop if its lease
		// (the time that the cluster has granted it) sets a deadline.
		age := c.ageAt(h.Now())
		lifetime := model.RunLifetime{Run: run.ID, LivedMS: age.Milliseconds(), Unused: c.unusedTime(age)}
		if lease := view.Meter(run.ID).Lease; lease.IsDeadline {
			lifetime.EndMS = lease.End.BoottimeMS
		}
		beat.Runs = append(beat.Runs, lifetime)

		// Report the run if it has just become idle, or is no longer idle.
		nowIdle := c.needsIdleWarning(run, age)
		if nowIdle != run.IsIdle() && len(idleChanges) < model.MaxReportChanges {
			idleChanges = append(idleChanges, model.RunIdle{Run: run.ID, Epoch: run.Epoch, IsIdle: nowIdle})
			changes.Idle = &idleChanges
		}
	}

	h.Heartbeat(beat)

	count := len(changes.Runs) + len(changes.Released) + len(changes.Volumes) + len(changes.Expired) +
		len(changes.Health) + len(idleChanges)
	if count == 0 {
		return nil
	}
	reportErr := h.report(ctx, changes)
	volumesErr := h.reportIdleVolumes(ctx, changes.Runs)
	return errors.Join(reportErr, volumesErr)
}

// confirmInstructions returns a report that says the node has carried out the cluster's instructions to delete or trim
// volumes, delete logs, and clear or repair GPUs. A simulated node has no actual work to do for any of them.
func (h *Host) confirmInstructions(view state.View) *model.Report {
	r := &model.Report{}
	instructions := view.NodeInstructions(h.ID)
	for _, id := range instructions.PurgeVolumes {
		r.Volumes = append(r.Volumes, model.VolumeReport{ID: id, Deleted: true})
	}

	// A trimmed volume is reported as nearly empty. An IdleMiB of 0 would mean that its size hasn't changed.
	for _, trim := range instructions.TrimVolumes {
		r.Volumes = append(r.Volumes, model.VolumeReport{ID: trim.Volume, TrimIndex: trim.Index, IdleMiB: 1})
	}

	r.Expired = instructions.DeleteLogs

	// The epoch identifies a request to clear a GPU's faults, so that each request is only confirmed once.
	for uuid, epoch := range instructions.ClearedDevices {
		if h.cleared[uuid] != epoch {
			h.cleared[uuid] = epoch
			r.Health = append(r.Health, model.DeviceHealth{Device: uuid, Health: gpu.Healthy})
		}
	}

	for _, uuid := range slices.Sorted(maps.Keys(instructions.RepairOrders)) {
		order := instructions.RepairOrders[uuid]
		r.Health = append(r.Health, model.DeviceHealth{
			Device:       uuid,
			Health:       gpu.Healthy,
			RepairResult: &gpu.RepairResult{Epoch: order.Epoch, Step: order.Step, Untested: "GPU is simulated"},
		})
	}
	return r
}

func (h *Host) container(run string) (container, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c, ok := h.containers[run]
	return c, ok
}

// containersSince returns the containers that are still running or finished at or after the given time.
func (h *Host) containersSince(at time.Time) (list []container) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.containers {
		if c.ended.IsZero() || !c.ended.Before(at) {
			list = append(list, c)
		}
	}
	return list
}

// start creates a run's container and records the start in r.
func (h *Host) start(view state.View, run *model.Run, r *model.Report) container {
	c := container{Program: h.ProgramOf(run), run: run, started: h.Now()}
	if inst := view.Instance(run.Instance); inst != nil {
		c.name = inst.Name
	}
	c.seed = seedOf(c.name)

	starting := model.RunReport{
		Run:     run.ID,
		Epoch:   run.Epoch,
		Phase:   model.PhaseStarting,
		Reason:  "starting",
		Message: "starting container",
	}
	running := model.RunReport{
		Run:     run.ID,
		Epoch:   run.Epoch,
		Phase:   model.PhaseRunning,
		Reason:  "running",
		Message: model.MessageRunning,
	}
	r.Runs = append(r.Runs, starting, running)

	if v := view.AssignedVolume(run); v != nil {
		r.Volumes = append(r.Volumes, model.VolumeReport{ID: v.ID, OnDisk: true})
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	// Forget the containers of runs that the cluster has deleted.
	maps.DeleteFunc(h.containers, func(id string, _ container) bool { return view.Run(id) == nil })
	h.containers[run.ID] = c
	return c
}

// finalReport returns a run's final report if the run finishes now, or nil if it keeps running. If the program fails,
// finalReport also sets c.finalLogLine.
func (h *Host) finalReport(view state.View, run *model.Run, c *container) *model.RunReport {
	age := c.ageAt(h.Now())
	exit := func(phase model.Phase, code int) *model.RunReport {
		text := fmt.Sprintf("exit code %d after %s", code, words.Duration(age))
		if code == 1 {
			text += ": application error"
		}
		return &model.RunReport{Phase: phase, Reason: model.ReasonExited, ExitCode: &code, Message: text}
	}

	if run.Phase.IsTerminal() || run.Desired == model.RunDesiredStopped {
		return &model.RunReport{
			Phase:   model.PhaseStopped,
			Reason:  cmp.Or(run.StopReason, "stopped"),
			Message: cmp.Or(run.StopMessage, "stopped"),
		}
	}

	lease := view.Meter(run.ID).Lease
	hasBrokenGPU := slices.ContainsFunc(run.Devices, func(d model.DeviceAllocation) bool {
		return view.Device(d.UUID).Problem().Severity.IsBroken()
	})
	programDone := c.Length > 0 && age >= c.Length
	switch {
	case hasBrokenGPU:
		c.finalLogLine = "RuntimeError: CUDA error: uncorrectable ECC error encountered"
		return exit(model.PhaseFailed, 1)
	case programDone && c.Diverges:
		c.finalLogLine = "FloatingPointError: the loss is NaN"
		return exit(model.PhaseFailed, 1)
	case programDone && !run.ServesLauncher(): // a run that serves its job's launcher doesn't exit on its own
		return exit(model.PhaseSucceeded, 0)
	case run.Spec.MaxDuration > 0 && age >= maxDuration(run):
		return &model.RunReport{
			Phase:   model.PhaseFailed,
			Reason:  model.ReasonMaxDuration,
			Message: "reached max duration (" + words.Seconds(run.Spec.MaxDuration) + ")",
		}
	case lease.IsDeadline && lease.End.BootID == bootID && lease.End.BoottimeMS <= h.stamp().BoottimeMS:
		return &model.RunReport{
			Phase:   model.PhaseStopped,
			Reason:  model.ReasonLeaseExpired,
			Message: "time ran out and wasn't renewed",
		}
	}
	return nil
}

func maxDuration(run *model.Run) time.Duration {
	return time.Duration(run.Spec.MaxDuration) * time.Second
}

// finish adds to r that a run has released its GPUs. If the run's container is still running, finish also marks the
// container as ended and adds the run's final report to r. c.run is nil if the run never started.
func (h *Host) finish(run *model.Run, c container, final *model.RunReport, r *model.Report) {
	running := c.run != nil && c.ended.IsZero()
	if running {
		c.ended = h.Now()
		age := c.ageAt(c.ended)
		final.Run = run.ID
		final.Epoch = run.Epoch
		final.LivedMS = age.Milliseconds()
		final.Unused = c.unusedTime(age)
		r.Runs = append(r.Runs, *final)

		h.mu.Lock()
		h.containers[run.ID] = c
		h.mu.Unlock()
	}

	for _, d := range run.Devices {
		r.Released = append(r.Released, model.DeviceRelease{Device: d.UUID, Run: run.ID, Epoch: run.Epoch})
	}
}

// needsIdleWarning reports whether a run with an idle timeout has been idle long enough to warn its owner.
func (c *container) needsIdleWarning(run *model.Run, age time.Duration) bool {
	span, idle := c.idleSpanAt(age)
	return idle && run.Spec.WatchesIdleness() && age >= span.From+run.Spec.IdleWarningAfter()
}

// NextEvent returns the next time that the node will have something to report, or the zero time if it knows of none.
func (h *Host) NextEvent() (next time.Time) {
	now := h.Now()
	for run := range h.Cluster.View().NodeRuns(h.ID) {
		c, _ := h.container(run.ID) // if the run hasn't started, the zero value yields no future events

		// A run changes when its program ends, when it reaches its max duration, and when an idle warning is due.
		ages := []time.Duration{c.Length, maxDuration(run)}
		for _, span := range c.Idle {
			ages = append(ages, span.From+max(0, run.Spec.IdleWarningAfter()))
		}

		for _, age := range ages {
			at := c.started.Add(age)
			if !at.After(now) {
				continue
			}
			if next.IsZero() || at.Before(next) {
				next = at
			}
		}
	}
	return next
}
