package state

import (
	"time"

	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// ServiceOutage is the one place that decides whether a service is down. berth status, the metrics, the owner's
// notifications and the errors that callers get are all based on it.

// minCrashLoopRestarts is how many quick restarts in a row make a crash loop. Fewer are a service healing itself.
const minCrashLoopRestarts = 3

// ServiceOutage returns why a service refuses requests, or nil if it answers them or is about to. It also returns nil
// for a service that was stopped on purpose.
func (v View) ServiceOutage(inst *model.Instance, now time.Time) *model.Outage {
	run := v.Run(inst.Run)
	if inst.Desired != model.DesiredRunning || run == nil {
		return nil
	}

	name := model.ShellWord(model.OwnedRef(inst.Owner, inst.Name)) // for the commands in the advice
	node := v.Node(run.Node)
	ready := run.Phase == model.PhaseRunning
	backingOff := run.WakeAfter.After(now) // after a crash, the service doesn't start again until WakeAfter

	switch {
	case inst.IsSleeping() && !backingOff:
		return v.wakeOutage(inst, name, now)

	case run.Phase.IsTerminal() && !inst.IsSleeping():
		return &model.Outage{
			Reason: model.OutageFailed,
			Text: message.New("off after a failure (%s)", words.Reason(run.Reason)).
				Advise("To see why: `berth get %s`. To start it again: `berth start %s`", name, name),
		}

	case run.Phase.IsActive() && node != nil && !node.Reachable:
		return &model.Outage{
			Reason: model.OutageUnreachable,
			Text:   message.New("on node %s, which is unreachable", node.Name).Advise("For details: `berth get %s`", name),
		}

	case run.Phase.IsActive() && v.hasLostGPU(run):
		return &model.Outage{
			Reason: model.OutageGPULost,
			Text:   message.New("missing a GPU").Advise("To move it to a healthy one: `berth restart %s`", name),
		}

	case run.ResourcePressure() == model.ReasonUnresponsive:
		return &model.Outage{
			Reason: model.OutageHung,
			Text:   message.New("not responding").Advise("If it's hung: `berth restart %s`", name),
		}

	case run.Restarts >= minCrashLoopRestarts && !ready && !isHeldUp(run):
		return &model.Outage{
			Reason: model.OutageCrashLoop,
			Text: message.New("crashing repeatedly (%d restarts in a row)", run.Restarts).
				Advise("To see why: `berth logs %s`", name),
		}

	case isHeldUp(run):
		return v.queueOutage(run, name, now)
	}
	return nil
}

// isHeldUp reports whether a run is pending because the scheduler has found something in its way. Routine waits don't
// count: every run waits briefly for the scheduler, and a restart waits for its backoff and for the old run's GPUs.
func isHeldUp(run *model.Run) bool {
	switch run.Reason {
	case model.ReasonWaitingForPlacement, model.ReasonWaitingForKeptPlace, model.ReasonRestartBackoff:
		return false
	}
	return run.Phase == model.PhasePending
}

// wakeOutage returns why a request can't wake a sleeping service, or nil if it can.
func (v View) wakeOutage(inst *model.Instance, name string, now time.Time) *model.Outage {
	// Who sends the request makes no difference, because the service starts as its owner.
	anyCaller := Caller{Principal: inst.Owner, Role: model.RoleClusterAdmin}
	err := v.TryCommands(anyCaller, now, &WakeService{ID: inst.ID})
	if err == nil {
		return nil
	}

	denial := model.ErrorOf(err).Text
	if denial.Advice == "" {
		denial = denial.Advise("For details: `berth get %s`", name)
	}
	return &model.Outage{Reason: model.OutageDenied, Text: denial.Prefix("unable to wake: ")}
}

// queueOutage returns why a service's queued run doesn't start, or nil if requests can still wait for it.
func (v View) queueOutage(run *model.Run, name string, now time.Time) *model.Outage {
	queuedLong := now.Sub(latestOf(run.Times.Created, run.NotBefore)) >= model.MaxServiceHold
	if !queuedLong && (run.IsPreempting() || v.MightStartSoon(run)) {
		return nil
	}

	text := message.New("queued (%s)", words.Reason(run.Reason)).
		Advise("To see what's in its way: `berth get %s`", name)
	if run.Reason == model.ReasonWaitingForGPU {
		text = text.Advise("Ask for those runs to be stopped, or raise its --priority if they're preemptible. "+
			"To keep its GPUs from now on: `berth set %s --idle-timeout 0`", name)
	}
	return &model.Outage{Reason: model.OutageQueued, Text: text}
}

// hasLostGPU reports whether the driver can no longer reach one of the run's GPUs.
func (v View) hasLostGPU(run *model.Run) bool {
	for _, allocation := range run.Devices {
		if device := v.Device(allocation.UUID); device != nil && device.IsLost() {
			return true
		}
	}
	return false
}

// AnnounceOutage tells a service's owner that requests are being refused. The server that refused one proposes it,
// because a refusal leaves no other trace in the log. The command does nothing if the owner was told recently.
type AnnounceOutage struct {
	ID      string             `cbor:"1,keyasint"`
	Reason  model.OutageReason `cbor:"2,keyasint"`
	Message string             `cbor:"3,keyasint"` // from model.Outage.Text
}

func (c *AnnounceOutage) apply(t *entryTx) error {
	inst := instances.Get(t, "id", c.ID)
	if inst == nil || !inst.Spec.IsService() {
		return model.Errorf(model.CodeNotFound, "service %.40q not found", c.ID)
	}
	if inst.Desired != model.DesiredRunning || inst.AnnouncedOutage.Covers(c.Reason, t.at) {
		return nil
	}

	updated := *inst
	updated.AnnouncedOutage = model.AnnouncedOutage{Reason: c.Reason, At: t.at}
	t.instances.put(&updated)
	t.addEventOf("instance.outage", &updated, string(c.Reason), "service "+inst.Name+" is "+c.Message)
	return nil
}
