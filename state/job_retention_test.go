package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"berth/model"
)

// endJob runs a job with a volume to its end. The run and the volume have the id r + name.
func (w arrayWorld) endJob(name, options string) {
	w.t.Helper()
	w.want(fmt.Sprintf("create %s kind=job home=/workspace run=r%[1]s on=n1 %s", name, options), "run.assigned")
	w.want(fmt.Sprintf("report n1 run=r%s:running volume=r%[1]s:made", name))
	w.want(fmt.Sprintf("report n1 run=r%s:succeeded exit=0", name), "run.succeeded")
}

// tickAfter lets days pass, and checks how many volumes and logs the node has to delete then.
func (w arrayWorld) tickAfter(days, deletions int, texts ...string) string {
	w.t.Helper()
	w.want(fmt.Sprintf("clock %dh", 24*days))
	out := w.want("tick", texts...)
	if orders := w.store.View().NodeInstructions("n1"); len(orders.PurgeVolumes) != deletions || len(orders.DeleteLogs) != deletions {
		w.t.Fatalf("want %d deletions, got volumes %v and logs %v:\n%s", deletions, orders.PurgeVolumes, orders.DeleteLogs, out)
	}
	return out
}

func TestLongSweepKeepsItsFirstResults(t *testing.T) {
	w := newArrayWorld(t, "", "array=0-1")
	w.start(0, 0)
	w.end(0, "succeeded exit=0")
	w.tickAfter(200, 0)
	w.start(1, 0)
	w.end(1, "failed exit=1")
	w.tickAfter(83, 0, "instance.expires_soon", "berth keep s")
	w.tickAfter(6, 0)
	w.tickAfter(1, 2, "instance.gone s")
}

func TestOneWarningForManyJobs(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	for _, name := range []string{"a", "b", "c"} {
		w.endJob(name, "by=ann")
		w.want("clock 24h")
	}
	w.endJob("d", "by=bob")
	w.tickAfter(80, 0, "jobs a, b, c will be deleted starting 2026-04-01")
	if out := w.tickAfter(3, 0, "job d and its files"); strings.Count(out, "expires_soon") != 1 {
		t.Errorf("ann is warned again:\n%s", out)
	}
	w.want("UpdateInstance ID=a Keep=true by=bob", "denied")
	w.want("UpdateInstance ID=a Keep=true by=ann", "] ok")
	w.want("start b run=again by=ann", "] ok")
	w.tickAfter(400, 2, "instance.gone c", "instance.gone d")
	w.want("UpdateInstance ID=a Keep=false by=ann", "] ok")
	w.tickAfter(30, 2, "job a and its files") // a late warning leaves the whole week
	w.tickAfter(6, 2)
	w.tickAfter(1, 3, "instance.gone a")
}

func TestGangIsOneJobInAWarning(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.endJob("a", "")
	w.play("gang train kind=job members=3 gpus=0\nstop train-0\nstop train-1\nstop train-2")
	w.tickAfter(83, 0, "jobs a, train will be deleted")
	for _, line := range []string{"tick", "delete train-0"} {
		w.want(line)
		warnings := slices.Collect(maps.Values(maps.Collect(w.store.View().ExpiringJobs("w0"))))
		if len(warnings) != 1 || !strings.HasPrefix(warnings[0], "jobs a, train will be deleted") {
			t.Errorf("after %s, the warnings are %q", line, warnings)
		}
	}
}

func TestNewRetentionAppliesToEndedJobs(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.endJob("a", "by=ann")
	w.want("update w0 keep-days=365")
	w.tickAfter(100, 0)
	res := w.apply(&UpdateWorkspace{ID: "w0", Retention: &model.Retention{Unit: model.RetentionHours, Value: 1}}, rootCaller)
	if !strings.Contains(res.Notice, "1 finished job will now be deleted sooner") {
		t.Errorf("the result is %+v", res)
	}
	w.tickAfter(0, 0, "job a and its files")
	w.want("clock 23h")
	w.tickAfter(0, 0)
	w.tickAfter(1, 1)
}

// The owner may have kept the job after the warning, in an entry that the recovery has lost.
func TestWarningIsRepeatedAfterRecovery(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.endJob("a", "by=ann")
	w.tickAfter(83, 0, "job a and its files")
	w.want("clock 1000h")
	w.want("RaiseIncarnation by=system", "] ok")
	w.tickAfter(0, 0, "job a and its files")
}

func TestPruneSparesWhatUsersHaveChosen(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	for _, name := range []string{"plain", "retained", "marked", "first"} {
		w.endJob(name, "by=ann")
	}
	w.apply(&UpdateInstance{ID: "retained", Policies: model.PolicyRequest{StoragePolicy: "retain"}}, annCaller)
	w.want("UpdateInstance ID=marked Keep=true by=ann", "] ok")
	w.want("delete first by=ann")
	w.endJob("second", "by=ann volume=rfirst")
	prune := func(user string, jobs ...string) *model.Error {
		return w.apply(&PruneJobs{Workspace: "w0", Jobs: jobs}, Caller{Principal: user, Role: model.RoleMember}).Err
	}
	if prune("bob", "plain") == nil || prune("ann", "plain", "s") == nil || prune("ann", "plain", "marked") == nil ||
		prune("ann", make([]string, model.MaxPrunedJobs+1)...) == nil || w.store.View().Instance("plain") == nil {
		t.Fatal("a request wasn't refused as a whole")
	}
	if err := prune("ann", append(make([]string, model.MaxPrunedJobs-3), "plain", "retained", "second")...); err != nil {
		t.Fatal(err)
	}
	expectEqual(t, "deleted volumes", fmt.Sprint(w.store.View().NodeInstructions("n1").PurgeVolumes), "[rplain]")
}

func TestPruneSparesJobThatHasRunAgain(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.endJob("a", "by=ann")
	prune := &PruneJobs{Workspace: "w0", Jobs: []string{"a"}, EndedBy: w.store.View().Instance("a").EndedAt}
	w.play("clock 1m\nstart a run=again on=n1\nreport n1 run=again:succeeded exit=0")
	if err := w.apply(prune, annCaller).Err; err == nil || !strings.Contains(err.Message, "was rerun") {
		t.Errorf("the error is %v", err)
	}
}

// The report that the first attempt has left no files waits in the node's queue until the second attempt has ended.
func TestOldTrimReportDeletesNothing(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	attempt := func() model.TrimInstruction {
		w.start(0, 0)
		w.end(0, "failed exit=1")
		return w.store.View().NodeInstructions("n1").TrimVolumes[0]
	}
	first := attempt()
	w.want("start s run=again by=ann", "] ok")
	for deletions, order := range []model.TrimInstruction{first, attempt()} {
		empty := []model.VolumeReport{{ID: first.Volume, TrimIndex: order.Index, IsEmpty: true}}
		w.apply(&Report{model.Report{Node: "n1", Stamp: w.store.View().Node("n1").Stamp, Volumes: empty}}, Caller{Principal: "n1", Role: model.RoleNode})
		expectEqual(t, "deleted volumes", len(w.store.View().NodeInstructions("n1").PurgeVolumes), deletions)
	}
}

func TestDeletedJobDoesNotOutlastTheRetention(t *testing.T) {
	w := newArrayWorld(t, "\nupdate w0 keep-days=7", "array=0")
	w.endJob("a", "by=ann")
	w.want("delete a by=ann", "kept until 2026-01-08 00:00 UTC (job retention)")
	w.tickAfter(6, 0, "volume.purge_soon")
	w.tickAfter(1, 1)
}

func TestJobHoldsItsLatestLogs(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.endJob("a", "by=ann")
	const heldLogs = 5
	w.store.SetTestCapacity(func(c *Capacity) { c.HeldLogs = heldLogs })
	for n := range heldLogs {
		expectEqual(t, "the first log is held", w.store.View().Run("ra").LogExpiresAt.IsZero(), true)
		w.play(fmt.Sprintf("start a run=x%d on=n1\nreport n1 run=x%[1]d:failed exit=1", n))
	}
	expectEqual(t, "the first log is held", w.store.View().Run("ra").LogExpiresAt.IsZero(), false)
}

func TestHistoryRefusesNoColleague(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.store.SetTestCapacity(func(c *Capacity) { c.ObjectBytes = workspaceSpace + 20*rowSpace })
	w.store.SetTestCapacity(func(c *Capacity) { c.RunBytes = 20 * rowSpace })
	w.store.SetTestCapacity(func(c *Capacity) { c.HistoryBytes = 100 * rowSpace })
	for _, user := range []string{"u1", "u2", "u3", "u4", "u5"} {
		w.want("member w0 " + user)
		warning := ""
		for n := 0; ; n++ {
			out := w.want(fmt.Sprintf("create %s-%d kind=job run=r%[1]s-%d by=%[1]s", user, n))
			if strings.Contains(out, "berth job prune") && n >= 10 && warning != "" {
				break
			} else if !strings.Contains(out, "] ok") || n > 13 {
				t.Fatalf("job %d of %s, after the warning %q: %s", n, user, warning, out)
			}
			warning = maps.Collect(w.store.View().NearlyFullSpaces("w0"))[user]
			w.want(fmt.Sprintf("stop %s-%d by=%[1]s", user, n), "] ok")
		}
	}
	w.endJob("new", "by=bob")
	w.apply(&PruneJobs{Workspace: "w0", Jobs: []string{"u5-0", "u5-1", "u5-2", "u5-3", "u5-4"}}, rootCaller)
	w.endJob("after-prune", "by=u5")
}

func TestTaskGetsFreshVolumeOnRequest(t *testing.T) {
	w := newArrayWorld(t, "", "array=0-2")
	for number := range 3 {
		w.start(number, 0)
		w.end(number, "failed exit=1")
	}
	w.apply(&StartInstance{ID: "s_0", FreshVolume: true}, annCaller)
	w.want("start s by=ann")
	w.apply(&StartInstance{ID: "s_1", FreshVolume: true}, annCaller) // waits for its old volume
	for id, hasVolume := range map[string]bool{"s_0": false, "s_1": false, "s_2": true} {
		expectEqual(t, id+" has a volume", w.store.View().Instance(id).Volume != "", hasVolume)
	}
	w.tickAfter(200, 0)
}

func TestPruneSparesInputs(t *testing.T) {
	for _, spares := range []bool{false, true} {
		w := newArrayWorld(t, "", "array=0")
		w.endJob("prep", "by=ann")
		w.want("create train kind=job home=/workspace run=t1 after=prep by=ann", "] ok")

		prune := &PruneJobs{Workspace: "w0", Jobs: []string{"prep"}, SparesInputs: spares}
		expectEqual(t, "refused", w.apply(prune, annCaller).Err != nil, spares)

		w.want("stop train by=ann", "] ok")
		expectEqual(t, "refused", w.apply(prune, annCaller).Err != nil, false)
		expectEqual(t, "deleted", w.store.View().Instance("prep") == nil, true)
	}
}

func TestEarlierVolumeLastsAsLongAsItsJob(t *testing.T) {
	for _, keeps := range []bool{false, true} {
		w := newArrayWorld(t, "", "array=0")
		w.endJob("a", "by=ann")
		w.want("KeepInstance ID=a by=ann", "] ok")
		expectEqual(t, "refused", w.apply(&StartInstance{ID: "a", Run: "again", FreshVolume: true, KeepsResults: keeps}, annCaller).Err != nil, false)
		expectEqual(t, "the job's volume", w.store.View().Instance("a").Volume, "")

		w.play("clock 1200h\ntick\nclock 25h\ntick")
		expectEqual(t, "deleted after 51 days", w.store.View().Volume("ra").Purging, !keeps)

		w.play("delete a by=ann\nclock 1200h\ntick\nclock 25h\ntick")
		expectEqual(t, "deleted after the job", w.store.View().Volume("ra").Purging, true)
	}
}

func TestKeepingProtectsVolumeUntilItIsReused(t *testing.T) {
	for _, protects := range []bool{false, true} {
		w := newArrayWorld(t, "", "array=0")
		w.endJob("a", "by=ann")
		w.want("delete a by=ann")

		until := w.store.View().Volume("ra").PurgeAt.AddDate(0, 0, -1)
		expectEqual(t, "refused", w.apply(&KeepVolume{ID: "ra", Until: until, Protects: protects}, annCaller).Err != nil, false)
		expectEqual(t, "protected", w.store.View().Volume("ra").KeptUntil.Equal(until), protects)

		w.want("create b kind=job home=/workspace run=rb volume=ra by=ann", "volume.attached")
		expectEqual(t, "protection has ended", w.store.View().Volume("ra").KeptUntil.IsZero(), true)
	}
}
