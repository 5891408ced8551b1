package simrack

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/cluster/recovery"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// A backupStage brings the backups of everything that create makes to some stage, and stores a snapshot. The backups
// then finish. The cluster is restored from that snapshot, which is the one that goBack returns to.
type backupStage func(r *Rack, create func()) (goBack func())

var backupStages = map[string]backupStage{
	"not started": func(r *Rack, create func()) func() {
		root := r.Hosts[0]
		create()
		root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		time.Sleep(10 * time.Millisecond) // the first snapshot is stored at once
		if stored := storedBackups(r); len(stored) > 0 {
			r.t.Fatalf("backups have started already: %v", stored)
		}
		goBack := keepSnapshots(r)
		root.Berth("volume", "backup", "nb")
		return goBack
	},
	"running": func(r *Rack, create func()) func() {
		release := r.Bucket.HoldWrites(backupFolders...)
		defer release()
		r.Hosts[0].Berth("admin", "cluster", "set", "--bucket", BucketURL)
		create()
		time.Sleep(5*time.Second + SnapshotDelay)
		return keepSnapshots(r)
	},
	"finished": func(r *Rack, create func()) func() {
		r.Hosts[0].Berth("admin", "cluster", "set", "--bucket", BucketURL)
		create()
		settle()
		return keepSnapshots(r)
	},
}

// backupFolders are the folders of a store that have backups, as opposed to snapshots.
var backupFolders = []string{"/outputs/", "/volumes/"}

// createBelongings creates one subject of every kind. The returned function checks that they are all back.
func createBelongings(t *testing.T, u *User) (check func(*User)) {
	var checks []func(*User)
	for _, kind := range state.SubjectKinds() {
		if belongings[kind] == nil {
			t.Fatalf("no test covers subjects of kind %s", kind)
		}
		checks = append(checks, belongings[kind](u))
	}

	return func(u *User) {
		for _, check := range slices.Backward(checks) {
			check(u)
		}
	}
}

// restoreFromEarlierSnapshot loses the only node, and restores the cluster from the snapshot that goBack returns to.
func restoreFromEarlierSnapshot(r *Rack, goBack func()) *Host {
	key := r.Hosts[0].Key()
	r.PowerOff(r.Hosts[0])
	goBack()

	next := r.AddHost()
	next.Restore(BucketURL, recovery.Options{Key: key, TakeOver: true})
	return next
}

// storedBackups returns the names of the bucket's objects that belong to backups.
func storedBackups(r *Rack) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Bucket.Objects())), func(name string) bool {
		return !slices.ContainsFunc(backupFolders, func(folder string) bool { return strings.Contains(name, folder) })
	})
}

func wantBackupsKept(r *Rack, before []string) {
	r.t.Helper()
	after := storedBackups(r)
	for _, name := range before {
		if !slices.Contains(after, name) {
			r.t.Errorf("the restored cluster deleted %s", name)
		}
	}
}

func TestEverySubjectSurvivesALossAtEveryStage(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	for name, stage := range backupStages {
		t.Run(name+" in the snapshot", func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: disasterPrograms}, func(t *testing.T, r *Rack) {
				var check func(*User)
				goBack := stage(r, func() { check = createBelongings(t, r.Hosts[0].User) })
				settle()

				next := restoreFromEarlierSnapshot(r, goBack)
				settle() // long enough to delete a backup by mistake

				check(next.User)
			})
		})
	}
}

// The snapshot knows none of the subjects.
func TestSubjectsNewerThanTheSnapshotSurvive(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Programs: disasterPrograms}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		time.Sleep(SnapshotDelay)
		goBack := keepSnapshots(r)
		checks := map[model.SubjectKind]func(*User){}
		for _, kind := range state.SubjectKinds() {
			checks[kind] = belongings[kind](root.User)
		}
		settle()
		stored := storedBackups(r)

		next := restoreFromEarlierSnapshot(r, goBack)
		settle()

		// A log and an upload are of no use without their job, so they only stay in the bucket.
		wantBackupsKept(r, stored)
		checks[model.SubjectBlob](next.User)
		next.Await(`"loss":0.5`, "job", "results", "scored", "-")
		next.Berth("up", "again", "--image", Image, "--storage", "16MiB", "--volume", "nb@latest")
	})
}

// No backup has finished when the node dies. The restored cluster must not pretend to have anything.
func TestUnfinishedBackupsAreNotAdopted(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: disasterPrograms}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		release := r.Bucket.HoldWrites(backupFolders...)
		root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		createBelongings(t, root.User)
		time.Sleep(5*time.Second + SnapshotDelay)
		wantOutput(t, root.User, "get scored", "results backed up", false)

		next := restoreFromEarlierSnapshot(r, release)

		wantOutput(t, next.User, "get scored", "results backed up", false)
		wantOutput(t, next.User, "image ls", "(backup)", false)
		for _, args := range [][]string{{"job", "results", "scored", "-"}, {"logs", "logged"}, {"volume", "restore", "nb", "--yes"}} {
			if out, err := next.TryBerth(t.Context(), args...); err == nil {
				t.Errorf("berth %v succeeded without a backup: %s", args, out)
			}
		}
	})
}

// The sweep finishes after the snapshot, so the backup of its code is gone and its tasks can't run again.
func TestJobsThatFinishedAfterTheSnapshotStayFinished(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		resume := root.Volumes.Block("Sync") // two tasks are running in the snapshot, and two are queued
		submit(root.User, "sweep", "--sweep", "loss=0.4,0.1,0.3,0.2", "--gpus", "1", "--", "score", "{loss}")
		time.Sleep(SnapshotDelay)
		goBack := keepSnapshots(r)
		resume()
		root.Berth("wait", "sweep")
		settle()
		want := readSweep(root.User)

		next := restoreFromEarlierSnapshot(r, goBack)

		next.Berth("wait", "sweep", "--timeout", "1s")
		wantSweep(next.User, "after the restore", want)
	})
}

// The server dies at the moment at which berth first says that the results are backed up.
func TestResultsThatAreCalledBackedUpComeBack(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		server.Berth("admin", "cluster", "set", "--key-saved") // the last snapshot for half a minute
		submit(server.User, "train", "--on", server.Name, "--", "score", "0.5")
		server.Await("results backed up", "get", "train")
		key := server.Key()
		r.PowerOff(server)

		worker.Restore(worker.BackupsDir(), recovery.Options{Key: key})

		worker.Await("SUCCEEDED", "get", "train")
		worker.Await(`"loss":0.5`, "job", "results", "train", "-")
		worker.Await("loss 0.5", "logs", "train")
	})
}
