package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"berth/model"
	"berth/model/oci"
	"berth/model/setupcache"
	"berth/state/memdb"
)

// addSetup makes c a setup job for the flag setup, or an instance that needs the image of one for built-by=JOB.
func (l *line) addSetup(c *CreateInstance) {
	if l.has("setup") {
		c.Spec.Command = setupcache.Command("", "make", nil)
	}
	if steps := l.get("steps", ""); steps != "" {
		c.Setup = model.SetupBuild{Key: "key", Steps: strings.Split(steps, ",")}
		c.StartingImage = l.get("start-from", "")
	}
	if job := l.get("built-by", ""); job != "" {
		c.Spec.Image = setupcache.ImageName(model.Slugify(c.Spec.Image), job)
		c.Spec.ImageDigest = ""
	}
}

// setups creates a setup job or something that waits for one, or takes a setup a step further.
func (m *modelRun) setups(t *rapid.T) {
	var ids []string
	for inst := range instances.Scan(m.view(), "id") {
		if inst.IsSetup() && !inst.IsEndedJob() {
			ids = append(ids, inst.ID)
		}
	}

	create := func(workspace string, spec model.RunSpec) *CreateInstance {
		spec.Stoppable = true
		return &CreateInstance{
			ID: m.newID(t, "i", nil), Run: m.newID(t, "r", nil), Name: m.newID(t, "setup-", nil), Workspace: workspace,
			Kind: model.KindJob, Start: true, Spec: spec, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100},
		}
	}

	job := m.view().Instance(oneOf(t, ids))
	if job == nil {
		other := m.view().Instance(oneOf(t, m.instanceIDs()))
		if other == nil {
			return
		}
		c := create(other.Workspace, model.RunSpec{Image: "i", Command: setupcache.Command("", "make", nil)})
		if rapid.Bool().Draw(t, "incremental") {
			c.Setup = model.SetupBuild{Key: "key", Steps: []string{"step"}}
			if name := memdb.First(imageNames.Scan(m.view(), "workspace", other.Workspace)); name != nil {
				_, c.StartingImage = oci.CutScope(name.Reference)
			}
		}
		m.do(t, c, rootCaller)
		m.placeStarted(t, c.ID)
		if job = m.view().Instance(c.ID); job == nil {
			return
		}
	}

	dependent := create(job.Workspace, model.RunSpec{Image: job.SetupImageName()})
	switch upTo(t, 2, "shape") {
	case 0:
		dependent.JobArray = &model.ArraySpec{Indexes: "0-1"}
	case 1:
		dependent.Ranks = []string{dependent.Run, m.newID(t, "r", nil)}
		dependent.Run = ""
	}
	m.do(t, dependent, rootCaller)

	if run := m.view().Run(job.Run); run != nil && run.Phase.IsActive() && m.boots[run.Node] != nil {
		phase := one(t, []model.Phase{model.PhaseSucceeded, model.PhaseSucceeded, model.PhaseFailed}, "phase")
		m.report(t, run.Node, func(r *model.Report) {
			r.Runs = []model.RunReport{{Run: run.ID, Epoch: run.Epoch, Phase: phase, Reason: model.ReasonExited}}
		})
	}
	if rapid.Bool().Draw(t, "finishes") {
		failure := one(t, []string{"", "", "disk full"}, "failure")
		finish := &FinishSetup{Job: job.ID, Run: job.Run, Digest: fmt.Sprintf("sha256:%064d", 7), Failure: failure}
		finish.Setup.Step = "step"
		finish.StartOver = job.Setup.IsUpdate() && rapid.Bool().Draw(t, "starts over")
		m.do(t, finish, Caller{Role: model.RoleSystem})
	}
}

// expectedSetupState computes from the rows alone whether an instance's setup lets it start.
func expectedSetupState(v View, inst *model.Instance) model.DependencyState {
	if !setupcache.IsImage(inst.Spec.Image) || inst.Spec.ImageDigest != "" {
		return model.DependencyMet
	}

	job := v.Instance(setupcache.JobOf(inst.Spec.Image))
	if job == nil || job.Desired == model.DesiredDeleted || job.SaveFailure != "" || job.Owner != inst.Owner {
		return model.DependencyFailed
	}
	if job.IsSavingImage() { // even a failed run may be an update that starts over
		return model.DependencyWaiting
	}
	if run := v.Run(job.Run); run != nil && run.Phase.IsTerminal() && run.Phase != model.PhaseSucceeded {
		return model.DependencyFailed
	}
	return model.DependencyWaiting
}

// setupImagesArePinned requires that no run is queued or placed without the digest of its setup image, and that no
// setup job claims to have succeeded. Nothing may wait for a setup that has nothing left to run or save.
func setupImagesArePinned(_, after View, _ Command) error {
	for run := range after.AllRuns() {
		unpinned := setupcache.IsImage(run.Spec.Image) && run.Spec.ImageDigest == ""
		queued := run.Phase == model.PhasePending && !run.AwaitsDependencies
		if unpinned && (queued || run.Node != "") {
			return fmt.Errorf("run %s is %s without its setup image", run.ID, run.Phase)
		}
	}

	for inst := range instances.Scan(after, "id") {
		if inst.IsSetup() && inst.JobStatus() == model.JobSucceeded {
			return fmt.Errorf("setup %s has succeeded, but nothing saves it", inst.ID)
		}

		if id := inst.Spec.AwaitedSetup(); id != "" && inst.AwaitsDependencies() {
			job := after.Instance(id)
			if job == nil || (hasRunAndEnded(job) && job.SaveFailure == "") {
				return fmt.Errorf("%s waits for setup %s, which has ended", inst.ID, id)
			}
		}
	}
	return nil
}

// startSetupWorld returns a world in which the setup job s has succeeded, after the given commands.
func startSetupWorld(t *testing.T, commands ...string) *world {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\ncreate s kind=job setup run=rs on=n1")
	for _, command := range commands {
		w.play(command)
	}
	w.play("report n1 run=rs:succeeded")
	return w
}

func (w *world) mustFinishSetup(setup model.SetupImage) {
	w.mustApplyAsLeader(&FinishSetup{Job: "s", Run: "rs", Digest: fmt.Sprintf("sha256:%064d", 7), Setup: setup})
}

func (w *world) mustApplyAsLeader(finish *FinishSetup) {
	w.index++
	result := must(w.store.Apply(w.index, must(Encode(finish, Caller{Role: model.RoleSystem}, w.clock))))
	if result.Err != nil {
		w.t.Fatal(result.Err)
	}
}

func TestSetupIsNotUsedUnderAVolume(t *testing.T) {
	w := startSetupWorld(t,
		"create job kind=job built-by=s home=/data run=r1",
		"create hiding built-by=s home=/data run=r2",
		"create elsewhere built-by=s home=/other run=r3")

	changed := []string{w.store.View().Instance("hiding").Spec.DataDir()}
	w.mustFinishSetup(model.SetupImage{Observation: setupcache.Observation{ChangedDirs: changed}})

	for id, want := range map[string]bool{"job": true, "hiding": false, "elsewhere": true} {
		expectEqual(t, id+" is pinned", w.store.View().Instance(id).Spec.ImageDigest != "", want)
	}
	expectEqual(t, "reason", w.store.View().Instance("hiding").Reason, model.ReasonSetupFailed)
}

func TestSetupIsOnlyForItsSubmitter(t *testing.T) {
	w := startSetupWorld(t)
	job := w.store.View().Instance("s")
	own := model.Instance{Workspace: job.Workspace, Owner: job.Owner, Spec: model.RunSpec{Image: job.SetupImageName()}}
	expectEqual(t, "the submitter can use it", isSetupFor(job, &own), true)

	others := slices.Repeat([]model.Instance{own}, 3)
	others[0].Workspace = "other"
	others[1].Owner = "other"
	others[2].Parent = "other"
	for _, other := range others {
		expectEqual(t, "another submitter can use it", isSetupFor(job, &other), false)
	}
}
