package simrack

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"berth/cluster/recovery"
	"berth/model"
	"berth/test/support/tier"
)

// workerStages are backupStages for a server and a worker without a bucket, where the worker has the only store.
var workerStages = map[string]backupStage{
	"not started": func(r *Rack, create func()) func() {
		server, worker := r.Hosts[0], r.Hosts[1]
		cordon(server, worker) // it still gets snapshots, but no backups
		create()
		time.Sleep(SnapshotDelay)
		if stored := keptOutputs(worker); len(stored) > 0 {
			r.t.Fatalf("backups have started already: %v", stored)
		}

		goBack := keepSnapshotsOn(worker)
		uncordon(server, worker)
		server.Berth("volume", "backup", "nb")
		return goBack
	},
	// Only the backups of volumes and images can be held. For results, see TestResultsThatAreCalledBackedUpComeBack.
	"running": func(r *Rack, create func()) func() {
		server, worker := r.Hosts[0], r.Hosts[1]
		cordon(server, worker)
		create()

		defer server.Volumes.Block("Send")()
		defer server.Containers.Block("ReadBlob")()
		uncordon(server, worker)
		_, err := server.Client().BackUpVolume(r.t.Context(), "nb")
		r.Must(err)
		time.Sleep(5*time.Second + SnapshotDelay)
		wantOutput(r.t, server.User, "image ls", "(backup)", false)
		return keepSnapshotsOn(worker)
	},
	"failing": func(r *Rack, create func()) func() {
		server, worker := r.Hosts[0], r.Hosts[1]
		r.Must(os.MkdirAll(worker.BackupsDir(), 0o700))
		for _, folder := range backupFolders { // a file takes the folder's place
			r.Must(os.WriteFile(filepath.Join(worker.BackupsDir(), folder), nil, 0o600))
		}
		create()
		time.Sleep(5*time.Second + SnapshotDelay)
		wantOutput(r.t, server.User, "get scored", "results backed up", false)

		goBack := keepSnapshotsOn(worker)
		for _, folder := range backupFolders {
			r.Must(os.Remove(filepath.Join(worker.BackupsDir(), folder)))
		}
		server.Berth("volume", "backup", "nb")
		time.Sleep(10 * time.Minute) // for the retries
		return goBack
	},
	"finished": func(r *Rack, create func()) func() {
		create()
		settle()
		return keepSnapshotsOn(r.Hosts[1])
	},
}

// keepSnapshotsOn is keepSnapshots for the store of a worker. Call goBack while the server is off.
func keepSnapshotsOn(worker *Host) (goBack func()) {
	r := worker.rack
	snapshots := filepath.Join(worker.BackupsDir(), "snapshots")
	kept := r.t.TempDir()
	r.Must(os.CopyFS(kept, os.DirFS(snapshots)))

	return func() {
		r.Must(os.RemoveAll(snapshots))
		r.Must(os.CopyFS(snapshots, os.DirFS(kept)))
	}
}

// storeOnly keeps runs off the workers, so that everything is lost with the server.
func storeOnly(r *Rack) {
	for _, worker := range r.Workers() {
		r.Hosts[0].Berth("admin", "node", "set", worker.Name, "--runs", "off")
	}
}

// restoreOnWorker loses the server, and restores the cluster on the first worker from the snapshot that goBack returns to.
func restoreOnWorker(r *Rack, goBack func()) *Host {
	server, worker := r.Hosts[0], r.Hosts[1]
	key := server.Key()
	r.PowerOff(server)
	goBack()

	worker.Restore(worker.BackupsDir(), recovery.Options{Key: key})
	worker.Berth("admin", "node", "set", worker.Name, "--runs", "on")
	uncordon(worker, worker)
	return worker
}

func TestEverySubjectSurvivesOnAWorkerAtEveryStage(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	for name, stage := range workerStages {
		t.Run(name+" in the snapshot", func(t *testing.T) {
			Run(t, Config{Servers: 1, Workers: 1, Programs: disasterPrograms}, func(t *testing.T, r *Rack) {
				storeOnly(r)
				var check func(*User)
				goBack := stage(r, func() { check = createBelongings(t, r.Hosts[0].User) })
				settle()

				worker := restoreOnWorker(r, goBack)
				settle() // long enough to delete a backup by mistake

				check(worker.User)
			})
		})
	}
}

// Only the first tasks of a sweep have runs in the snapshot. The others are created as those end.
func TestTasksThatWereWaitingInTheSnapshotStayFinished(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		storeOnly(r)
		resume := root.Volumes.Block("Sync")
		submit(root.User, "sweep", "--sweep", "loss=0.4,0.1,0.3,0.2", "--array", "0%1", "--", "score", "{loss}")
		time.Sleep(SnapshotDelay)
		goBack := keepSnapshotsOn(r.Hosts[1])
		resume()
		root.Berth("wait", "sweep")
		settle()
		want := readSweep(root.User)

		worker := restoreOnWorker(r, goBack)

		worker.Berth("wait", "sweep", "--timeout", "1s")
		wantSweep(worker.User, "after the restore", want)
	})
}

// A gang runs again after the restore, but the results of its first run are still there.
func TestResultsOfAGangTaskThatWasWaitingCanBeDownloaded(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		storeOnly(r)
		resume := root.Volumes.Block("Sync")
		submit(root.User, "sweep", "--array", "0-1%1", "--gang", "2", "--", "score", "0.5")
		time.Sleep(SnapshotDelay)
		goBack := keepSnapshotsOn(r.Hosts[1])
		resume()
		root.Berth("wait", "sweep")
		run, err := root.LatestRun(t.Context(), "sweep_1-1")
		r.Must(err)
		settle()

		worker := restoreOnWorker(r, goBack)

		wantResponse(t, worker.do("job results sweep_1-1 -"), run.ID)
	})
}

// The snapshot has the first job of that name, so the name alone would download the wrong results.
func TestAdviceFindsTheResultsOfAResubmittedJob(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 1, Programs: scoring}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		storeOnly(r)
		submit(root.User, "train", waits, "--", "score", "0.5")
		settle()
		goBack := keepSnapshotsOn(r.Hosts[1])
		submit(root.User, "train", waits, "--", "score", "0.25")
		settle()

		worker := restoreOnWorker(r, goBack)

		events := worker.do("events -o wide")
		advice := regexp.MustCompile(`berth (job results \S+)`).FindStringSubmatch(events)
		if advice == nil {
			t.Fatalf("no event says how to get the results:\n%s", events)
		}
		wantResponse(t, worker.do(advice[1]+" -"), `"loss":0.25`)
	})
}

// One worker's store has backups that are newer than the snapshot, and that worker is off during the restore.
func TestBackupsOfALateWorkerAreAdopted(t *testing.T) {
	tier.Gate(t)
	for name, restoresTwice := range map[string]bool{"one restore": false, "two restores": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Workers: 2, Programs: disasterPrograms}, func(t *testing.T, r *Rack) {
				root, first, late := r.Hosts[0], r.Hosts[1], r.Hosts[2]
				storeOnly(r)
				cordon(root, first) // it gets no backups
				time.Sleep(SnapshotDelay)
				goBack := keepSnapshotsOn(first)
				checkImage := belongings[model.SubjectBlob](root.User)
				submit(root.User, "train", waits, "--", "score", "0.5")
				settle()
				r.PowerOff(late)

				restoreOnWorker(r, goBack)
				if restoresTwice {
					first.Berth("admin", "cluster", "set", "--bucket", BucketURL)
					settle()
					first.Restore(BucketURL, recovery.Options{Key: first.Key(), TakeOver: true})
				}
				late.Start()
				late.Connect(first)
				settle()

				first.Await(`"loss":0.5`, "job", "results", "train", "-")
				checkImage(first.User)
			})
		})
	}
}
