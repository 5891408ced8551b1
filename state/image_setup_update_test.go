package state

import (
	"fmt"
	"testing"

	"berth/model"
	"berth/model/oci"
	"berth/model/process"
	"berth/model/setupcache"
)

// failIncrementalSetup returns a world in which the incremental setup s has failed and been saved, after its step a.
// The second result is the name of its image.
func failIncrementalSetup(t *testing.T) (*world, string) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\ncreate s kind=job setup steps=a,b run=rs on=n1")
	w.play("create train kind=job built-by=s run=rt\nreport n1 run=rs:failed reason=exited")
	expectEqual(t, "reason before the save", w.store.View().Instance("s").Reason, model.ReasonSavingImage)

	w.mustFinishSetup(model.SetupImage{Key: "forged", Step: "a"})
	return w, w.store.View().Instance("s").PartialImageName()
}

func TestFailedSetupIsOnlyAStartingImage(t *testing.T) {
	w, image := failIncrementalSetup(t)
	v := w.store.View()
	job := v.Instance("s")
	expectEqual(t, "status", job.Status, model.StatusFailed)
	expectEqual(t, "the dependent's digest", v.Instance("train").Spec.ImageDigest, "")

	scope := oci.Scope{Workspace: job.Workspace, Owner: job.Owner}
	expectEqual(t, "the promised image exists", v.ImageName(scope.StoredName(job.SetupImageName())) != nil, false)
	expectEqual(t, "key", v.ImageName(scope.StoredName(image)).Setup.Key, "")

	w.play("create other kind=job setup steps=x,y run=ro start-from=" + image)
	expectEqual(t, "a setup with other steps is an update", w.store.View().Instance("other").Setup.IsUpdate(), false)
}

func TestUpdateStartsOverOnANewVolume(t *testing.T) {
	w, image := failIncrementalSetup(t)
	w.play("create u kind=job setup steps=a,c home=/data run=ru on=n1 start-from=" + image)
	w.play("create next kind=job built-by=u run=rn\nreport n1 run=ru:succeeded")

	modeOf := func(run *model.Run) string {
		last := run.Spec.Env[len(run.Spec.Env)-1]
		expectEqual(t, "variable", last.Name, setupcache.ModeVariable)
		return last.Value
	}
	update := w.store.View().Run("ru")
	expectEqual(t, "first image", update.Spec.Image, image)
	expectEqual(t, "first mode", modeOf(update), setupcache.ModeUpdate)
	expectEqual(t, "has a volume", update.Volume != "", true)

	w.mustApplyAsLeader(&FinishSetup{Job: "u", Run: "ru", StartOver: true})
	v := w.store.View()
	clean := v.Run(v.Instance("u").Run)
	expectEqual(t, "second image", clean.Spec.Image, v.Instance("s").Spec.Image)
	expectEqual(t, "second mode", modeOf(clean), setupcache.ModeClean)
	expectEqual(t, "volume", v.Instance("u").Volume, "")
	expectEqual(t, "the dependent's reason", v.Instance("next").Reason, model.ReasonWaitingForDependency)
}

func TestQueuedSetupKeepsItsSettings(t *testing.T) {
	w, image := failIncrementalSetup(t)
	w.play("create u kind=job setup steps=a,c run=ru start-from=" + image)
	update := func(c *UpdateInstance) *model.Error {
		w.index++
		return must(w.store.Apply(w.index, must(Encode(c, rootCaller, w.clock)))).Err
	}

	expectEqual(t, "error for a new description", update(&UpdateInstance{ID: "u", Description: new("urgent")}), nil)
	env := w.store.View().Run("ru").Spec.Env
	expectEqual(t, "variables", fmt.Sprint(env), fmt.Sprint([]process.EnvVar{
		{Name: setupcache.ModeVariable, Value: setupcache.ModeUpdate},
	}))

	withVariable := &UpdateInstance{ID: "u", Spec: model.Spec{Env: []process.EnvVar{{Name: "A", Value: "1"}}}}
	expectEqual(t, "a new variable is refused", update(withVariable) != nil, true)
}

func TestFailedSetupFreesItsVolume(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready")
	w.play("create failed kind=job setup home=/data run=r1 on=n1\nreport n1 run=r1:failed")
	w.play("create unsaved kind=job setup home=/data run=r2 on=n1\nreport n1 run=r2:succeeded")
	w.mustApplyAsLeader(&FinishSetup{Job: "unsaved", Run: "r2", Failure: "disk full"})

	expectEqual(t, "volume after a failed run", w.store.View().Instance("failed").Volume, "")
	expectEqual(t, "volume after a failed save", w.store.View().Instance("unsaved").Volume, "r2")
}
