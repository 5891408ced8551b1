package state

import (
	"fmt"
	"time"

	"berth/internal/words"
	"berth/model"
	"berth/model/message"
)

// applyIdle warns the owner of a run that has become idle, or removes the warning when the run is in use again. At the
// time that the warning announces, Sweep (the command for all timed work) stops the run.
func (t runRules) applyIdle(node string, r *model.RunIdle) {
	run := runs.Get(t, "id", r.Run)
	if run == nil || run.Node != node || run.Epoch != r.Epoch || run.Phase != model.PhaseRunning || run.Spec.IdleTimeout == 0 {
		return
	}
	if isWarned := run.Warnings.Of(model.ReasonIdle) != nil; isWarned == r.IsIdle {
		return
	}
	if !r.IsIdle {
		t.withdrawWarning(run, model.ReasonIdle, "its GPUs are used again")
		return
	}
	t.warnIdle(run)
}

// warnIdle announces the stop of an idle run: after the warning time, but not before KeptUntil.
func (t runRules) warnIdle(run *model.Run) {
	end := t.at.Add(run.Spec.IdleWarningTime())
	if run.KeptUntil.After(end) {
		end = run.KeptUntil
	}
	n := *run
	n.IdleWarningTerm = t.term
	t.warn(&n, model.Warning{Reason: model.ReasonIdle, EndsAt: end,
		Text: message.New("its GPUs are idle").
			Also("`berth instance keep %s --for 4h` keeps it running", instanceName(t, run))})
}

// idleStopAt returns when a Sweep stops an idle run; zero: never.
func idleStopAt(r *model.Run) time.Time {
	if r.Warnings.Of(model.ReasonIdle) == nil || r.Phase != model.PhaseRunning || r.Desired == model.RunDesiredStopped {
		return time.Time{}
	}
	return r.Warnings.Of(model.ReasonIdle).EndsAt
}

// stopIdle stops the instance of an idle run. If the node is unreachable, the run may be in use, so the
// warning is removed. The node reports an idle run again when the node is reachable.
func (t runRules) stopIdle(run *model.Run) {
	inst := instances.Get(t, "id", run.Instance)
	if !nodes.Get(t, "id", run.Node).Reachable || inst == nil {
		t.withdrawWarning(run, model.ReasonIdle, "its node is unreachable, so the use of its GPUs is unknown")
		return
	}
	// A new Raft term means that the cluster had no leader for some time after the warning. In that time the node
	// couldn't report a new use, and the owner couldn't call KeepInstance. So the warning begins again.
	if run.IdleWarningTerm != t.term {
		t.warnIdle(run)
		return
	}
	t.instances.stop(inst, model.ReasonIdle, fmt.Sprintf("its GPUs were idle for %s: berth start %s starts it again",
		words.Seconds(run.Spec.IdleTimeout), inst.Name))
}

// KeepInstance keeps the current run of an instance running until a time, even if the run is idle.
type KeepInstance struct {
	ID    string    `cbor:"1,keyasint"`
	Until time.Time `cbor:"2,keyasint"`
}

func (c *KeepInstance) apply(t *entryTx) error {
	inst, err := t.instances.require(c.ID)
	if err != nil {
		return err
	}
	if gang := findGang(t, c.ID); gang != nil && gang.Run != "" {
		inst = instances.Get(t, "id", runs.Get(t, "id", gang.Run).Instance)
	}
	run := t.latestRun(inst)
	switch longest := t.at.Add(model.MaxIdleTimeout * time.Second); {
	case run == nil || run.Phase.IsTerminal() || run.Desired == model.RunDesiredStopped:
		return model.Errorf(model.CodeConflict, "instance %s isn't running", inst.Name).
			Advise("`berth start %s` starts it", inst.Name)
	case run.Spec.IdleTimeout == 0:
		return model.Errorf(model.CodeConflict, "instance %s has no idle timeout, so it isn't stopped when it is idle", inst.Name)
	case !c.Until.After(t.at) || c.Until.After(longest):
		return model.InvalidField("until", "%s isn't between now and %s", words.ExactTime(c.Until), words.ExactTime(longest))
	}
	t.result.Object, t.result.Run = c.ID, run.ID
	for named := range namedInstances(t, c.ID) {
		n := *t.latestRun(named)
		n.KeptUntil = c.Until.UTC()
		switch {
		case n.Phase.IsTerminal():
		case n.Warnings.Of(model.ReasonIdle) != nil:
			t.runs.warnIdle(&n)
		default:
			t.runs.put(&n)
		}
	}
	return nil
}
