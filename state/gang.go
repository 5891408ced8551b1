package state

import (
	"fmt"
	"iter"
	"slices"

	"berth/model"
	"berth/model/process"
	"berth/state/memdb"
)

// A gang is a group of jobs that work together, such as a distributed training. One log entry
// places all ranks or none, and they end together. Each rank is an instance with its own
// run, log and volume.

// CreateGang creates all ranks of a gang and their first runs, which wait for the scheduler.
// If one rank is refused, none is created.
type CreateGang struct {
	// Job describes each rank. Its ids are empty, and its name is the beginning of the
	// ranks' names: NAME-0, NAME-1 and so on.
	Job   CreateInstance `cbor:"1,keyasint"`
	Ranks []GangRank     `cbor:"2,keyasint"` // in the order of their ranks
	// HasLauncher makes rank 0 the only rank that runs the command.
	HasLauncher bool `cbor:"340,keyasint,omitempty"`
}

// GangRank has the ids for a new rank and its first run.
type GangRank struct {
	ID  string `cbor:"1,keyasint"`
	Run string `cbor:"2,keyasint"`
}

func (c *CreateGang) apply(t *entryTx) error {
	size := len(c.Ranks)
	switch {
	case size < model.MinGangSize || size > model.MaxGangSize:
		return model.InvalidField("gang_size", "must be between %d and %d (got %d)", model.MinGangSize, model.MaxGangSize, size)
	case c.Job.Kind != model.KindJob:
		return model.InvalidField("gang_size", "only applies to jobs, but template %s is interactive", c.Job.Template.Name)
	case !c.Job.Start:
		return model.InvalidField("start", "can't create a gang without starting it")
	case c.Job.Volume != "":
		return model.InvalidField("volume", "can't be set for a gang; each rank gets its own volume")
	}
	for rank, m := range c.Ranks {
		job := c.Job
		job.ID, job.Run, job.Name = m.ID, m.Run, fmt.Sprintf("%s-%d", c.Job.Name, rank)
		in := model.Gang{Group: c.Ranks[0].ID, Rank: rank, Size: size, HasLauncher: c.HasLauncher}
		job.Spec.Env = rankEnv(in, c.Job.Spec.Env)
		if err := job.create(t, in); err != nil {
			return err
		}
	}
	t.dependencies.followNewJob(instances.Get(t, "id", c.Ranks[0].ID))
	t.result.Object, t.result.Run = c.Ranks[0].ID, c.Ranks[0].Run
	return nil
}

// rankEnv returns the environment of a rank of a gang. The variables of the job have precedence.
func rankEnv(in model.Gang, ofJob []process.EnvVar) []process.EnvVar {
	spec := model.Spec{Env: in.Env()}
	model.Overlay(&spec, &model.Spec{Env: ofJob})
	return spec.Env
}

// gangRanks returns the ranks of the instance's gang by rank. An instance without a gang is
// returned alone.
func gangRanks(in memdb.Reader, inst *model.Instance) []*model.Instance {
	if inst.Group == "" {
		return []*model.Instance{inst}
	}
	return slices.Collect(instances.Scan(in, "gang", inst.Group))
}

// instanceOrGang returns the instance or the whole gang with an id, or nil.
func instanceOrGang(in memdb.Reader, id string) *model.Instance {
	if gang := findGang(in, id); gang != nil {
		return gang
	}
	return instances.Get(in, "id", id)
}

// findGang returns an instance that stands for a whole gang. It is built from the ranks, because only they are stored;
// nil: the id isn't that of an existing gang. Deleted ranks decide the status only if no other rank is left.
func findGang(in memdb.Reader, id string) *model.Instance {
	group, isGang := model.GroupOf(id)
	if !isGang {
		return nil
	}
	ranks := slices.Collect(instances.Scan(in, "gang", group))
	if len(ranks) == 0 {
		return nil
	}
	var latest []*model.Run
	for m := range namedInstances(in, id) {
		latest = append(latest, runs.Get(in, "id", m.Run))
	}
	if len(latest) == 0 || slices.Contains(latest, nil) { // a gang has no runs after it was given to another user
		return model.DescribeGang(ranks, ranks[0])
	}
	return model.DescribeGang(ranks, instances.Get(in, "id", decidingRun(ranks[0], latest).Instance))
}

// decidingRun returns the run whose status is the status of a gang: the first run that is ready to start and waits for
// the other ranks, or else the first run that hasn't started, or else the first run that hasn't ended, or else the run
// that has ended the gang.
func decidingRun(inst *model.Instance, latest []*model.Run) *model.Run {
	if at := slices.IndexFunc(latest, func(r *model.Run) bool { return awaitsGang(r) && r.Reason == model.ReasonWaitingForGang }); at >= 0 {
		return latest[at]
	}
	if at := slices.IndexFunc(latest, func(r *model.Run) bool { return !r.Phase.IsTerminal() && !hasProcess(r) }); at >= 0 {
		return latest[at]
	}
	if at := slices.IndexFunc(latest, hasProcess); at >= 0 {
		return latest[at]
	}
	return inst.FindEndCause(latest)
}

// namedInstances returns the instances that the id in a command names: one instance, or the ranks of a gang. Deleted
// instances are skipped. Each row is read just before it is yielded, so the caller may change rows during the loop.
func namedInstances(in memdb.Reader, id string) iter.Seq[*model.Instance] {
	ids := []string{id}
	if group, isGang := model.GroupOf(id); isGang {
		for m := range instances.Scan(in, "gang", group) {
			ids = append(ids, m.ID)
		}
	}
	return func(yield func(*model.Instance) bool) {
		for _, id := range ids {
			if inst := instances.Get(in, "id", id); inst != nil && inst.Desired != model.DesiredDeleted && !yield(inst) {
				return
			}
		}
	}
}

// FirstRank returns the rank of a whole gang that gets requests about one container: rank 0, or the next
// rank if rank 0 is deleted. Any other instance, and nil, is returned unchanged.
func FirstRank(in memdb.Reader, inst *model.Instance) *model.Instance {
	if inst == nil || !inst.IsGang() {
		return inst
	}
	if first := memdb.First(namedInstances(in, inst.ID)); first != nil {
		return first
	}
	return instances.Get(in, "id", inst.GangRanks[0].ID)
}

// startGang starts all ranks again after they have ended. If the ranks wait for a delayed
// restart, they start now. If they run, nothing changes. The new run of the named rank gets
// the given id.
func (t instanceRules) startGang(named *model.Instance, run, digest string) error {
	ranks, live := gangRanks(t, named), false
	if len(ranks) != named.Size {
		return model.Errorf(model.CodeConflict, "can't start %s: only %d of the gang's %d ranks still exist", named.Name, len(ranks), named.Size).
			Advise("Resubmit the gang")
	}
	for _, m := range ranks {
		r := t.latestRun(m)
		if r == nil {
			continue
		}
		live = live || !r.Phase.IsTerminal()
		if !r.Phase.IsTerminal() && endsGang(r) {
			return model.Errorf(model.CodeConflict, "can't start %s: rank %s is still stopping", named.Name, m.Name).
				Advise("Try again once it has stopped")
		}
	}
	for _, m := range ranks {
		r, id := t.latestRun(m), run
		switch {
		case r != nil && r.Phase == model.PhasePending && r.NotBefore.After(t.at):
			t.restarter.startNow(r)
		case live:
		default:
			if m.ID != named.ID {
				id = t.derivedID()
			}
			if err := t.runs.start(withDigest(m, digest), id); err != nil {
				return err
			}
		}
	}
	t.result.Run = instances.Get(t, "id", named.ID).Run
	return nil
}

// Gang returns the latest runs of a gang's ranks, by rank.
func (v View) Gang(group string) (ranks []*model.Run) {
	for inst := range instances.Scan(v.txn, "gang", group) {
		if run := v.Run(inst.Run); run != nil {
			ranks = append(ranks, run)
		}
	}
	return ranks
}

// StartsWith returns the runs that start together with a pending run: the run itself, or all ranks of its gang.
func (v View) StartsWith(run *model.Run) []*model.Run {
	if run.Group == "" {
		return []*model.Run{run}
	}
	return v.Gang(run.Group)
}
