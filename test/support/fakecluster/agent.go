package fakecluster

import (
	"cmp"
	"context"
	"fmt"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/state"
)

// This file plays the part of a node's agent, which sends reports about the node to the cluster. An instance is a
// user's workload, and a run is one execution of an instance on a node. Tests use the Report methods to move a run
// through its phases without starting a container.

// report sends a node's report, and then applies any state changes that have come due. If r.Node is empty, the
// report comes from the first node.
func (c *cluster) report(r model.Report) error {
	r.Node = cmp.Or(r.Node, NodeID)
	// The state's index serves as the node's clock, so that each report is newer than the one before.
	r.Stamp = model.BootTimestamp{BootID: "boot-1", BoottimeMS: int64(c.View().Index())}
	if err := c.propose(state.Caller{Principal: r.Node, Role: model.RoleNode}, &state.Report{Report: r}); err != nil {
		return err
	}

	// A real leader proposes a Tick when one of the state's timers expires. Do that here if one already has.
	due := c.View().NextTickAt()
	if due.IsZero() || due.After(c.now()) {
		return nil
	}
	return c.propose(byLeader, &state.Tick{})
}

// instance returns the named instance in the default workspace, or nil if there is none. It also finds an instance
// that is being deleted.
func (c *cluster) instance(name string) *model.Instance {
	view := c.View()
	workspace := view.DefaultWorkspace().ID
	if inst := view.InstanceByName(workspace, name); inst != nil {
		return inst
	}

	for inst := range view.Instances(workspace, "") {
		if inst.Name == name {
			return inst
		}
	}
	return nil
}

// ReportPhase waits until an instance has a run on the node, and reports that the run has reached the given phase. If
// the phase is terminal, it also reports that the run's devices have been released.
func (c *cluster) ReportPhase(ctx context.Context, name string, phase model.Phase, reason, message string) error {
	run, err := c.liveRun(ctx, name)
	if err != nil {
		return err
	}

	runReport := model.RunReport{Run: run.ID, Epoch: run.Epoch, Phase: phase, Reason: reason, Message: message}
	switch {
	case phase == model.PhaseRunning:
		for i, port := range run.Spec.Ports {
			if port.IsPublished() {
				runReport.Access = append(runReport.Access, model.AccessInfo{
					Type:     "NODE_PORT",
					Protocol: port.Protocol,
					Host:     "127.0.0.1",
					Port:     30001 + i,
					Name:     port.Name,
				})
			}
		}
	case phase.IsTerminal():
		code := 0
		if phase == model.PhaseFailed {
			code = 3
		}
		runReport.ExitCode = &code
	}

	report := model.Report{Node: run.Node, Runs: []model.RunReport{runReport}}
	volume := c.View().AssignedVolume(run)
	if phase == model.PhaseRunning && volume != nil {
		report.Volumes = []model.VolumeReport{{ID: volume.ID, OnDisk: true}}
	}
	if err := c.report(report); err != nil {
		return err
	}
	if !phase.IsTerminal() {
		return nil
	}

	// The run has finished. A second report releases its devices, and says how much space its unmounted volume uses.
	report = model.Report{Node: run.Node}
	for _, d := range run.Devices {
		report.Released = append(report.Released, model.DeviceRelease{Device: d.UUID, Run: run.ID, Epoch: run.Epoch})
	}
	if volume != nil && volume.OnDisk {
		report.Volumes = []model.VolumeReport{{ID: volume.ID, OnDisk: true, IdleMiB: volumeDataMiB}}
	}
	return c.report(report)
}

// liveRun waits until an instance has an active run whose volume, if any, has arrived on the node.
func (c *cluster) liveRun(ctx context.Context, name string) (*model.Run, error) {
	for {
		v := c.View()
		if inst := c.instance(name); inst != nil {
			run := v.Run(inst.Run)
			if run != nil && run.Phase.IsActive() {
				volume := v.AssignedVolume(run)
				if volume == nil || !volume.IsIncoming {
					return run, nil
				}
			}
		}

		if err := v.Wait(ctx, state.TopicInstances, state.TopicRuns); err != nil {
			return nil, fmt.Errorf("instance %s has no run on the node: %w", name, err)
		}
	}
}

// ReportStartOver waits until a job has a run on the node, and reports that the run has started its training over. after
// says how far the training had come.
func (c *cluster) ReportStartOver(ctx context.Context, name, after string) error {
	run, err := c.liveRun(ctx, name)
	if err != nil {
		return err
	}
	return c.report(model.Report{StartOvers: []model.RunStartOver{{Run: run.ID, Epoch: run.Epoch, After: after}}})
}

// ReportLifetime waits until an instance has a run on the node, and reports that the run has been running for ms
// milliseconds. unused says how much of that time its GPUs did no work. If a GPU was broken for some of the time, the
// run's first GPU is also reported as lost.
func (c *cluster) ReportLifetime(ctx context.Context, name string, ms int64, unused model.UnusedTime) error {
	run, err := c.liveRun(ctx, name)
	if err != nil {
		return err
	}

	report := model.Report{Runs: []model.RunReport{{
		Run:     run.ID,
		Epoch:   run.Epoch,
		Phase:   model.PhaseRunning,
		Reason:  "lived",
		Message: "said the node",
		LivedMS: ms,
		Unused:  unused,
	}}}

	if unused.BrokenMS > 0 {
		report.Health = []model.DeviceHealth{{
			Device:   run.Devices[0].UUID,
			Health:   gpu.Unhealthy,
			Reason:   gpu.ReasonLost,
			Text:     message.New("it is gone"),
			Severity: gpu.Broken,
		}}
	}
	return c.report(report)
}

// ReportFault reports that a GPU had a hardware fault and then became healthy again.
func (c *cluster) ReportFault(uuid string) error {
	text := message.New("a double-bit memory error (Xid 48: DRAM)").Advise("`berth admin device clear %s`", uuid)
	return c.report(model.Report{Health: []model.DeviceHealth{
		{Device: uuid, Health: gpu.Unhealthy, Reason: "xid_48", Severity: gpu.Broken, Text: text},
		{Device: uuid, Health: gpu.Healthy},
	}})
}
