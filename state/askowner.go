package state

import (
	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// AskOwner asks the owner of an instance whether the active run is still needed. Every member of the workspace may ask.
// The owner gets a fixed text, and the run isn't stopped.
type AskOwner struct {
	ID string `cbor:"1,keyasint"`
}

func (c *AskOwner) apply(t *entryTx) error {
	inst := instanceOrGang(t, c.ID)
	if inst == nil || !t.isMemberOf(inst.Workspace) {
		return model.Errorf(model.CodeNotFound, "there is no instance %q", c.ID)
	}
	run, by := t.latestRun(inst), t.env.Principal
	isRecent := func(r *model.Run) bool { return r.Asked != nil && t.at.Sub(r.Asked.At).Abs() < model.AskInterval }
	switch {
	case inst.JobArray != nil:
		return model.Errorf(model.CodeConflict, "%s is an array", inst.Name).
			Advise("ask about one of its jobs, which `berth job ls --array %s` shows", inst.Name)
	case run == nil || !run.Phase.IsActive() || run.Desired == model.RunDesiredStopped:
		return model.Errorf(model.CodeConflict, "%s isn't running, so there is nothing to give back", inst.Name)
	case inst.Owner == by:
		return model.Errorf(model.CodeConflict, "%s is yours", inst.Name).
			Advise("To give its resources back: `berth stop %s`", inst.Name)
	case isRecent(run):
		return model.Errorf(model.CodeConflict, "%s has already asked %s about %s: the next question is possible at %s",
			run.Asked.By, inst.Owner, inst.Name, words.Time(run.Asked.At.Add(model.AskInterval)))
	}
	isAskedByCaller := func(r *model.Run) bool { return r.User == run.User && isRecent(r) && r.Asked.By == by }
	if memdb.Count(t.view().ActiveRuns(inst.Workspace), isAskedByCaller) >= model.MaxAsksPerOwner {
		return model.Errorf(model.CodeConflict, "you have asked %s about %d runs within an hour: wait for the answer", inst.Owner, model.MaxAsksPerOwner)
	}
	n := *run
	n.Asked = &model.Ask{By: by, At: t.at}
	t.runs.put(&n)
	t.result.Object, t.result.Run = inst.ID, run.ID
	t.addEventOf("instance.asked", instances.Get(t, "id", run.Instance), "",
		by+" asks whether you still need "+inst.Name+". To give its resources back: berth stop "+inst.Name)
	return nil
}
