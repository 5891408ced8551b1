package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"berth/model"
	"berth/state/memdb"
	"berth/test/support/tier"
)

// dependencies parses after=JOB,JOB:any; nil without the key.
func (l *line) dependencies() (all []model.Dependency) {
	for _, text := range l.all("after") {
		all = append(all, must(model.ParseDependencies(text))...)
	}
	return all
}

// dependents creates a job or gang that waits for instances, changes the dependencies of an instance, or lets a job end
// that others wait for.
func (m *modelRun) dependents(t *rapid.T) {
	inst := m.view().Instance(oneOf(t, m.instanceIDs()))
	if inst == nil {
		m.create(t)
		return
	}
	var ids []string
	for other := range m.view().Instances(inst.Workspace, "") {
		ids = append(ids, other.ID)
	}
	var after []model.Dependency
	for range upTo(t, 2, "dependencies") {
		after = append(after, model.Dependency{Job: oneOf(t, ids), Condition: one(t, []model.DependencyCondition{"", model.AfterOK, model.AfterAny}, "condition")})
	}
	job := CreateInstance{Workspace: inst.Workspace, Name: m.newID(t, "dependent-", nil), Kind: model.KindJob, Start: true, After: after,
		Spec: model.RunSpec{Image: "i", Stoppable: true}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100}}
	switch by := m.caller(t, model.RoleClusterAdmin); upTo(t, 7, "what") {
	case 0:
		m.do(t, &UpdateInstance{ID: inst.ID, After: &after}, by)
	case 1:
		job.ID, job.Ranks = m.newID(t, "i", nil), []string{m.newID(t, "r", nil), m.newID(t, "r", nil)}
		m.do(t, &job, by)
	case 2, 3, 4:
		job.ID, job.Run = m.newID(t, "i", nil), m.newID(t, "r", nil)
		job.JobArray = one(t, []*model.ArraySpec{nil, nil, {Indexes: "0-1"}}, "array")
		m.do(t, &job, by)
		m.placeStarted(t, job.ID)
		if rapid.Bool().Draw(t, "chain") {
			next := job
			next.ID, next.Run, next.Name, next.After = m.newID(t, "i", nil), m.newID(t, "r", nil), job.Name+"-next", []model.Dependency{{Job: job.Name}}
			m.do(t, &next, rootCaller)
		}
	default:
		m.advanceDependency(t)
	}
}

// advanceDependency starts, places or ends a job that another instance waits for.
func (m *modelRun) advanceDependency(t *rapid.T) {
	var ids []string
	for link := range dependencyLinks.Scan(m.view(), "id") {
		ids = append(ids, link.Job)
	}
	job := m.view().Instance(oneOf(t, ids))
	if job == nil {
		return
	}
	job = cmp.Or(memdb.First(storedTasks(m.view(), job.ID)), job)
	switch run := m.view().Run(job.Run); {
	case run == nil || run.Phase.IsTerminal():
		m.do(t, &StartInstance{ID: job.ID, Run: m.newID(t, "r", nil)}, rootCaller)
	case run.Phase == model.PhasePending && upTo(t, 3, "cancel") == 0:
		m.do(t, &StopInstance{ID: job.ID}, rootCaller)
	case run.Phase == model.PhasePending:
		m.placeStarted(t, job.ID)
	case m.boots[run.Node] != nil:
		phase := one(t, []model.Phase{model.PhaseSucceeded, model.PhaseFailed}, "end")
		m.report(t, run.Node, func(r *model.Report) { r.Runs = []model.RunReport{{Run: run.ID, Epoch: run.Epoch, Phase: phase}} })
	}
}

func (p paths) noteDependencies(after View, old, r *model.Run) {
	if old == nil || !old.AwaitsDependencies {
		return
	}
	hasFailed := r.Reason == model.ReasonDependencyFailed
	p.count(r.Phase == model.PhasePending && !r.AwaitsDependencies, "dependencies met")
	p.count(hasFailed && old.Reason != r.Reason, "dependency failed")
	p.count(hasFailed && !strings.HasPrefix(r.Message, after.Instance(r.Instance).JobName()+" depends on"), "dependency failed up a chain")
	p.count(old.Reason == model.ReasonDependencyFailed && r.Reason == model.ReasonWaitingForDependency, "failed dependency started again")
}

// expectedState computes the state of the dependencies of an instance from the runs alone.
func expectedState(v View, inst *model.Instance, depth int) model.DependencyState {
	if depth == 0 {
		return "part of a cycle"
	}
	state := expectedSetupState(v, inst)
	if state == model.DependencyFailed {
		return state
	}
	for _, d := range gangOf(v, inst).After {
		if d.NeedsResults && d.AreResultsLost {
			return model.DependencyFailed
		}
		live, isSuccess := false, !d.IsLost
		for job := range v.Instances(inst.Workspace, "") {
			if job.ID != d.ID && job.Group != d.ID {
				continue
			}
			if d.NeedsResults && job.CanHaveResults() && job.Owner != inst.Owner && job.ResultsAccess != model.ResultsMembers {
				return model.DependencyFailed
			}
			run, a := v.Run(job.Run), job.JobArray
			if run != nil && run.AwaitsDependencies || a != nil && a.WaitReason != "" && a.Counts.Running == 0 && !a.HasEnded() && job.Desired == model.DesiredRunning {
				if s := expectedState(v, job, depth-1); s != model.DependencyWaiting {
					return s
				}
			}
			ended := run != nil && run.Phase.IsTerminal() || a != nil && !bytes.ContainsAny(a.States, "wq")
			endless := !ended && job.Desired == model.DesiredRunning && job.RestartPolicy == model.RestartPolicy{Mode: model.RestartAlways}
			if d.Condition == model.AfterOK && (d.IsLost || endless || a != nil && bytes.ContainsAny(a.States, "fc")) {
				return model.DependencyFailed
			}
			live, isSuccess = live || !ended, isSuccess && ended && (a != nil || run.Phase == model.PhaseSucceeded)
		}
		if live {
			state = model.DependencyWaiting
		} else if d.Condition == model.AfterOK && !isSuccess {
			return model.DependencyFailed
		}
	}
	return state
}

// dependenciesHold: a run that a user has asked for enters the queue exactly when its dependencies are met. Until then
// the run holds nothing, and says whether it can still start.
func dependenciesHold(before, after View, cmd Command) error {
	reasons := map[model.DependencyState]string{model.DependencyWaiting: model.ReasonWaitingForDependency, model.DependencyFailed: model.ReasonDependencyFailed}
	links := 0
	for inst := range instances.Scan(after, "id") {
		links += len(inst.After)
		if inst.JobArray != nil {
			if err := arrayAwaits(before, after, inst, reasons[expectedState(after, inst, 1000)]); err != nil {
				return err
			}
		}
		run, old := after.Run(inst.Run), before.Run(inst.Run)
		if run == nil || len(inst.After) == 0 && !run.AwaitsDependencies && inst.Spec.AwaitedSetup() == "" {
			continue
		}
		_, adopts := cmd.(*AdoptOrphan)
		isNew := old == nil && !run.CountedForMonth && !adopts // restarts are counted already
		switch state := expectedState(after, cmp.Or(after.Instance(inst.Array), inst), 1000); {
		case run.AwaitsDependencies && run.Reason != reasons[state]:
			return fmt.Errorf("I40: the dependencies of run %s are %s, and the run says %s: %s", run.ID, state, run.Reason, run.Message)
		case run.AwaitsDependencies && (run.Phase != model.PhasePending || run.PlaceReserved ||
			!run.ExpiresAt.IsZero() || slices.Contains(slices.Collect(after.PendingRuns()), run)):
			return fmt.Errorf("I40: run %s waits for dependencies, and holds something: %+v", run.ID, run)
		case !run.AwaitsDependencies && !run.Phase.IsTerminal() && (isNew || old != nil && old.AwaitsDependencies) && state != model.DependencyMet:
			return fmt.Errorf("I40: run %s is %s, though its dependencies are %s", run.ID, run.Phase, state)
		}
	}
	for run := range after.PendingRuns() {
		if _, _, err := after.InputsOf(run); err != nil {
			return fmt.Errorf("I40: run %s is queued without its inputs: %w", run.ID, err)
		}
	}
	if n := countRows(dependencyLinks.Scan(after, "id")); n != links {
		return fmt.Errorf("there are %d dependencies and %d links", links, n)
	}
	return nil
}

// arrayAwaits requires that an array gets its first tasks exactly when its dependencies are met. reason is what the
// array must say if it waits; empty: the dependencies are met.
func arrayAwaits(before, after View, inst *model.Instance, reason string) error {
	hasJobs := func(v View) bool {
		return memdb.Count(storedTasks(v, inst.ID), func(m *model.Instance) bool { return !v.Run(m.Run).AwaitsDependencies }) > 0
	}
	if inst.AwaitsDependencies() && (inst.Reason != reason || hasJobs(after)) || hasJobs(after) && !hasJobs(before) && reason != "" {
		return fmt.Errorf("I40: array %s (%s) says %s, and its dependencies say %q", inst.ID, inst.JobArray.States, inst.Reason, reason)
	}
	return nil
}

// TestLimitsOfDependencies checks both limits, and that a chain of the greatest length follows its first job. All jobs
// keep their uploads.
func TestLimitsOfDependencies(t *testing.T) {
	tier.Invariant(t)
	w := newWorld(t)
	w.play("init")
	w.play("report n1 facts")
	apply := func(cmd Command) *model.Error {
		w.index++
		return must(w.store.Apply(w.index, must(Encode(cmd, rootCaller, w.clock)))).Err
	}
	submit := func(n int, after ...model.Dependency) *model.Error {
		c := w.buildCreate(parseLine(t, fmt.Sprintf("create j%d kind=job run=r%d home=/data", n, n)))
		c.After, c.Spec.Upload = after, &model.Upload{Node: "n1", ID: model.UploaderID("o", "w0", "root") + fmt.Sprintf("%064d", n)}
		return apply(c)
	}
	all := []model.Dependency{}
	for n := range model.MaxAwaitingInstances + 1 {
		if err := submit(n, all[max(0, n-1):]...); err != nil {
			t.Fatal(err)
		}
		all = append(all, model.Dependency{Job: fmt.Sprint("j", n)})
	}
	last := fmt.Sprint("j", model.MaxAwaitingInstances)
	if err := submit(len(all), all[0]); err == nil || !strings.Contains(err.Message, "1000 jobs waiting on dependencies") {
		t.Errorf("one waiting run too many: %v", err)
	}
	if err := apply(&UpdateInstance{ID: last, After: new(all[:model.MaxDependencies+1])}); err == nil || !strings.Contains(err.Message, "max 64") {
		t.Errorf("one dependency too many: %v", err)
	}
	if err := apply(&UpdateInstance{ID: last, After: new(all[model.MaxAwaitingInstances-model.MaxDependencies : model.MaxAwaitingInstances])}); err != nil {
		t.Errorf("the largest number of dependencies: %v", err)
	}
	if err := apply(&StopInstance{ID: "j0"}); err != nil || !strings.Contains(w.store.View().Instance(last).Message, "j1 depends on j0, which was canceled") {
		t.Errorf("the end of the chain says %q (%v)", w.store.View().Instance(last).Message, err)
	}
	if n := len(w.store.View().NodeInstructions("n1").Uploads); n != len(all) {
		t.Errorf("the node keeps %d of %d uploads", n, len(all))
	}
}
