package state

import (
	"fmt"
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

// wantBackups lets time pass and the leader work, and checks whether a backup of the volume v or of its results is left.
func (w transferWorld) wantBackups(after string, want bool) {
	w.t.Helper()
	w.play("clock " + after + "\ntick\ntick")
	w.applyDueBackups(anyKind)
	view := w.store.View()
	got := LastBackup(view, "v") != nil || BackupToRead(view, ResultsOf("v")) != nil
	if got != want {
		w.t.Fatalf("after %s, a backup is left: %t, want %t", after, got, want)
	}
}

func (w transferWorld) setPolicy(policy string) {
	w.t.Helper()
	w.mustApplyAsAnn(&UpdateInstance{ID: "nb", Policies: model.PolicyRequest{StoragePolicy: policy}})
}

func (w transferWorld) mustApplyAsAnn(cmd Command) {
	w.t.Helper()
	if err := w.apply(cmd, Caller{Principal: "ann", Role: model.RoleMember}).Err; err != nil {
		w.t.Fatal(err)
	}
}

func (w transferWorld) setRetention(hours int) {
	w.apply(&UpdateWorkspace{ID: "w0", Retention: &model.Retention{Unit: model.RetentionHours, Value: hours}}, boundaryAdmin)
}

func TestBackupsOutliveEveryDeletion(t *testing.T) {
	tier.Invariant(t)
	for name, c := range map[string]struct{ options, script string }{
		"policy":       {"policy=delete", "delete nb by=ann"},
		"volume rm":    {"", "delete nb by=ann\nRemoveVolume ID=v by=ann\nRemoveVolume ID=v by=ann"},
		"short policy": {"policy=retain:1", "delete nb by=ann"},
		"fresh volume": {"policy=delete", "start nb fresh run=r2 by=ann"},
		"job":          {"kind=job policy=delete", "delete nb by=ann"},
		"node removed": {"policy=delete", "delete nb by=ann\nremove n1 lose-volumes"},
		"lost before":  {"policy=delete", "remove n1 lose-volumes\ndelete nb by=ann"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTransferWorld(t, c.options)
			w.backUp("")
			w.stop()
			w.play(c.script)
			w.wantBackups("0s", true)
			w.wantBackups("25h", true)
			if w.store.View().Node("n1") != nil {
				w.want("report n1 volume=v:gone", "volume.purged")
			}
			expectEqual(t, "orders", len(w.store.View().NodeInstructions("n1").PurgeVolumes), 0)
			w.wantStorage(0, 0)
			w.wantBackups("142h59m", true)
			w.wantBackups("1m", false)
			w.play("report n1 volume=v:gone")
			expectEqual(t, "the volume is forgotten", w.store.View().Volume("v") == nil, true)
		})
	}
}

func TestMistypedRetentionLeavesADayToRestore(t *testing.T) {
	w, _ := stoppedWithBackup(t)
	w.play("delete nb by=ann\nRemoveVolume ID=v by=ann")
	w.setRetention(1)
	w.wantBackups("23h", true)
	w.wantBackups("1h", false)
}

func TestRetentionLimitsKeptBackups(t *testing.T) {
	for _, isShortenedLater := range []bool{false, true} {
		w, _ := stoppedWithBackup(t)
		if !isShortenedLater {
			w.setRetention(48)
		}
		w.play("delete nb by=ann\nRemoveVolume ID=v by=ann")
		if isShortenedLater {
			w.setRetention(48)
		}
		w.wantBackups("47h", true)
		w.wantBackups("1h", false)
	}

	w := newOutputWorld(t)
	w.setRetention(96)
	w.want("clock 48h")
	w.mustApplyAsAnn(&PruneJobs{Workspace: "w0", Jobs: []string{"nb"}})
	w.wantBackups("47h", true)
	w.wantBackups("1h", false)

	w = newOutputWorld(t)
	w.setRetention(96)
	w.wantBackups("72h", true)
	w.wantBackups("24h", false) // the job has expired
}

func TestExpiryOfAnArrayLeavesNoBackup(t *testing.T) {
	for script, kept := range map[string]bool{"delete s": true, "clock 72h\ntick\nclock 24h\ntick": false} {
		w := transferWorld{newArrayWorld(t, "\nreport n2 facts ready storage=10000", "array=0-0")}
		w.setRetention(96)
		w.start(0, 0)
		run := w.store.View().Instance("s_0").Run
		w.end(0, "succeeded")
		w.want(fmt.Sprintf("report n1 volume=%s:idle/100", run))
		w.apply(&Report{model.Report{Node: "n1", Volumes: []model.VolumeReport{
			{ID: run, OnDisk: true, IdleMiB: 100, TrimIndex: w.store.View().Volume(run).TrimIndex},
		}}}, Caller{Principal: "n1", Role: model.RoleNode})
		w.applyDueOutputs()
		w.finishOutputs(savedData)
		w.play(script)
		w.applyDueOutputs()
		expectEqual(t, script, BackupToRead(w.store.View(), ResultsOf(run)) != nil, kept)
	}
}

func TestTaskKeepsLastBackups(t *testing.T) {
	tier.Invariant(t)
	w, good := stoppedWithBackup(t)
	const denied = "denied: only cluster admins"
	w.want("RemoveBackup by=ann ID="+good, denied)
	var wiped []string
	for range recentBackups + 1 {
		wiped = append(wiped, w.backUp(""))
	}
	w.applyDueBackups(anyKind)
	w.setPolicy("delete")
	w.want("delete nb by=ann", "the last backup of nb is kept until")
	w.want("RemoveBackup by=ann ID="+good, denied)
	w.want("RemoveBackup by=ann ID="+wiped[recentBackups], denied)
	w.want("RemoveBackup by=ann ID="+wiped[1], "] ok")
	w.want("RemoveVolume ID=v Purge=true by=ann", "denied: purging backups requires cluster admin")
	w.want("ShowBackup by=ann ID="+good, "] ok")
	w.want("RemoveVolume ID=v Purge=true", "its source backup was deleted")
	w.wantBackups("0s", false)
}

func TestFinalDeletion(t *testing.T) {
	tier.Invariant(t)
	for _, c := range []struct {
		created, after string
		kept           bool
	}{{"delete", "0s", false}, {"retain", "167h", true}, {"retain", "168h", false}} {
		w := newTransferWorld(t, "policy="+c.created)
		w.stop()
		w.backUp("")
		w.setPolicy("delete")
		w.want("clock " + c.after)
		w.mustApplyAsAnn(&DeleteInstance{ID: "nb", IsFinal: true})
		w.wantBackups("0s", c.kept)
	}

	w, _ := stoppedWithBackup(t)
	w.play("delete nb by=ann\nclock 200h\ncreate thief home=/home storage=1000 by=ann policy=delete volume=v")
	w.mustApplyAsAnn(&DeleteInstance{ID: "thief", IsFinal: true})
	w.wantBackups("0s", true)
}

func TestDeletionDoesntOfferTheGiversBackup(t *testing.T) {
	w := newTransferWorld(t, "policy=delete")
	id := w.backUp("")
	w.stop()
	w.play("TransferInstance ID=nb To=bob NewID=given\nBackUpVolume ID=v by=bob")
	w.want("EndBackup Head=s DataMiB=100 StoredMiB=1 by=system ID=" + openBackupOf(w.store.View(), model.VolumeSubject("v")).ID)
	newest := LastBackup(w.store.View(), "v").ID
	w.play("delete given by=bob\nreport n1 volume=v:gone\nRemoveBackup ID=" + newest)
	w.want("ShowBackup by=bob ID="+id, "not_found: backup")
}
