package state

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/model"
)

const liftRetention = "LiftRetention by=system"

// wantExpiry checks whether each job is scheduled for deletion.
func (w arrayWorld) wantExpiry(want bool, jobs ...string) {
	w.t.Helper()
	for _, id := range jobs {
		job := w.store.View().Instance(id)
		if job.EndedAt.IsZero() || job.ExpiresAt.IsZero() == want {
			w.t.Errorf("job %s ended at %s, and expires at %s", id, job.EndedAt, job.ExpiresAt)
		}
	}
}

func TestOnlyJobsWithoutFilesExpire(t *testing.T) {
	w := newArrayWorld(t, "\n"+liftRetention, "array=0")
	for _, name := range []string{"empty", "unknown", "saved", "failed", "canceled"} {
		w.want(fmt.Sprintf("create %s kind=job home=/workspace run=r%[1]s on=n1", name), "run.assigned")
		w.want(fmt.Sprintf("report n1 run=r%s:running volume=r%[1]s:made", name))
		switch name {
		case "empty":
			w.want("report n1 run=rempty:succeeded exit=0 reason=exited volume=rempty:no-files")
		case "unknown":
			w.want("report n1 run=runknown:succeeded exit=0 reason=exited")
		case "saved":
			w.want("report n1 run=rsaved:succeeded exit=0 reason=exited volume=rsaved:files")
		case "failed":
			w.want("report n1 run=rfailed:failed exit=1 volume=rfailed:no-files")
		case "canceled":
			w.play("stop canceled\nreport n1 run=rcanceled:stopped")
		}
	}
	w.play("create queued kind=job home=/workspace run=rqueued\nstop queued")

	w.wantExpiry(true, "empty", "queued")
	w.tickAfter(83, 0, "jobs empty, queued will be deleted")
	w.tickAfter(7, 1, "instance.gone empty", "instance.gone queued")
	w.tickAfter(3000, 1)
	w.wantExpiry(false, "unknown", "saved", "failed", "canceled")
}

func TestJobThatGetsFilesStopsExpiring(t *testing.T) {
	for name, lines := range map[string]string{
		"copied to":          "OutdateBackups by=system Volume=ra",
		"run again":          "start a run=again on=n1\nreport n1 run=again:succeeded exit=0 reason=exited",
		"searched again":     "report n1 volume=ra:files",
		"entries were lost":  "RaiseIncarnation by=system",
		"given to a new job": "delete a\ncreate a2 kind=job home=/workspace run=ra2 on=n1 volume=ra\nreport n1 run=ra2:succeeded exit=0 reason=exited volume=ra:no-files",
	} {
		t.Run(name, func(t *testing.T) {
			w := newArrayWorld(t, "\n"+liftRetention, "array=0")
			w.want("create a kind=job home=/workspace run=ra on=n1")
			w.want("report n1 run=ra:running volume=ra:made")
			w.want("report n1 run=ra:succeeded exit=0 reason=exited volume=ra:no-files")
			w.wantExpiry(true, "a")

			w.play(lines)
			w.wantExpiry(false, w.store.View().Volume("ra").Instance)
		})
	}
}

func TestSweepIsKeptIfAnyTaskMadeFiles(t *testing.T) {
	w := newArrayWorld(t, "\n"+liftRetention, "array=0-1")
	for number := range 2 {
		w.start(number, 0)
		w.end(number, "succeeded exit=0")
	}

	for _, trim := range w.store.View().NodeInstructions("n1").TrimVolumes {
		w.wantExpiry(false, "s")
		w.want("report n1 volume=" + trim.Volume + ":no-files")
	}
	w.wantExpiry(true, "s")
}

func TestLiftHappensOnce(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.endJob("a", "by=ann")
	w.apply(&CreateWorkspace{ID: "chosen", Retention: &model.Retention{Unit: model.RetentionDays, Value: 7}}, rootCaller)
	w.tickAfter(83, 0, "job a and its files")

	w.want("clock 9000h")
	w.want(liftRetention, "berth workspace set default --retention 90d")
	w.tickAfter(0, 0)
	w.wantExpiry(false, "a")
	expectEqual(t, "a chosen period is lifted", w.store.View().Workspace("chosen").KeepsJobFiles, false)

	w.want("update w0 keep-days=90", "the files of 1 finished job will now be deleted")
	w.want(liftRetention, "] ok")
	w.tickAfter(0, 0, "job a and its files")
	w.tickAfter(6, 0)

	w.apply(&UpdateWorkspace{ID: "w0", KeepsJobFiles: new(true)}, rootCaller)
	w.tickAfter(100, 0)
	w.want("update w0 keep-days=90")
	w.tickAfter(0, 0, "job a and its files")
	w.tickAfter(7, 1)
}

func TestNewWorkspaceKeepsFilesUnlessGivenAPeriod(t *testing.T) {
	w := newArrayWorld(t, "\n"+liftRetention, "array=0")
	w.apply(&CreateWorkspace{ID: "plain"}, rootCaller)
	w.apply(&CreateWorkspace{ID: "chosen", Retention: new(model.DefaultRetention)}, rootCaller)

	expectEqual(t, "plain", w.store.View().Workspace("plain").KeepsJobFiles, true)
	expectEqual(t, "chosen", w.store.View().Workspace("chosen").KeepsJobFiles, false)
}

func TestRestoreKeepsJobsWithFiles(t *testing.T) {
	w := newArrayWorld(t, "", "array=0")
	w.endJob("a", "by=ann")
	w.play("save\n" + liftRetention + "\nrestore-saved")

	w.wantExpiry(false, "a")
	expectEqual(t, "the lift is due again", w.store.View().CanLiftRetention(), true)
}

// An old job that is deleted by mistake is as easy to get back as a new one.
func TestOldJobOutlastsItsRemoval(t *testing.T) {
	w := newArrayWorld(t, "\n"+liftRetention, "array=0")
	w.endJob("a", "by=ann")
	w.tickAfter(400, 0)
	w.want("delete a by=ann", "storage policy: retain:45")

	v := w.store.View()
	expectEqual(t, "days for the volume", v.Volume("ra").PurgeAt.Sub(v.At()), 45*24*time.Hour)
	expectEqual(t, "days for its backups", v.Volume("ra").BackupsKeptUntil.Sub(v.At()), model.BackupRetention)
}

func TestFullHistoryRefusesRunsAndKeepsResults(t *testing.T) {
	w := newArrayWorld(t, "\n"+liftRetention, "array=0")
	w.store.SetTestCapacity(func(c *Capacity) { c.HistoryBytes = 100 * rowSpace })

	var jobs []string
	for n := 0; checkHistory(w.store.View(), spaceUse{workspace: "w0", user: "ann"}) == nil; n++ {
		jobs = append(jobs, fmt.Sprint("j", n))
		w.endJob(jobs[n], "by=ann")
	}

	// The last job has only just passed the limit, so a restart, which takes a job out of the history, would still fit.
	w.store.SetTestCapacity(func(c *Capacity) { c.HistoryBytes -= memberDivisor * rowSpace })

	// Waiting doesn't help, because nothing expires.
	w.tickAfter(400, 0)
	w.wantExpiry(false, jobs...)
	for _, line := range []string{"create more kind=job run=rmore by=ann", "start j0 run=again by=ann"} {
		if out := w.want(line); !strings.Contains(out, "metadata quota") || !strings.Contains(out, "berth job prune") {
			t.Errorf("%s: %s", line, out)
		}
	}

	w.endJob("colleague", "by=bob")
	w.want("UpdateInstance ID=j0 Keep=true by=ann", "] ok")
	w.want("delete j1 by=ann", "] ok")
	if err := w.apply(&PruneJobs{Workspace: "w0", Jobs: jobs[2:5]}, annCaller).Err; err != nil {
		t.Fatal(err)
	}
	w.endJob("more", "by=ann")
}

// The owner continued from a backup while the node was down, so only the old volume has the last hour's work.
func TestVolumeOfReturnedNodeIsKept(t *testing.T) {
	w := newTransferWorld(t, "")
	w.want(liftRetention, "] ok")
	id := w.backUp("")
	w.want("unreachable n1")
	w.want("RestoreVolume Instance=nb by=ann Backup=" + id)
	w.want("reachable n1", "volume.returned", "will be kept until deleted")

	w.play("clock 9000h\ntick\nclock 48h\ntick")
	expectEqual(t, "the old volume is being deleted", w.store.View().Volume("v").Purging, false)
}
