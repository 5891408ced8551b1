package simrack

import (
	"context"
	"errors"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/cluster/recovery"
	"berth/model"
	"berth/test/support/tier"
)

// backUp stores what the notebook has now.
func (n *notebook) backUp() { n.Berth("volume", "backup", n.name) }

// awaitRun waits until the notebook runs on a host, and checks its file.
func (n *notebook) awaitRun(h *Host) {
	n.rack.t.Helper()
	n.Await("Status: RUNNING .*Node: "+h.Name, "get", n.name)
	n.work()
}

func wantSameBucket(r *Rack, before map[string]string) {
	r.t.Helper()
	if after := r.Bucket.Objects(); !maps.Equal(before, after) {
		r.t.Errorf("the bucket has changed from\n%v\nto\n%v", slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
	}
}

// newLabWithBucket returns the first host, and anna's notebook with a backup that a stored snapshot knows.
func newLabWithBucket(r *Rack) (*Host, *notebook) {
	lab := r.Hosts[0]
	lab.Berth("admin", "cluster", "set", "--bucket", BucketURL)
	newNotebook(lab.User, "first").Berth("rm", "first", "--yes", "--wait") // creates the template
	anna := lab.AddMember("anna")
	anna.Berth("up", "nb", "--template", "lab", "--gpus", "1", "--storage", "16MiB")
	n := adoptNotebook(anna, "nb")
	n.backUp()
	time.Sleep(SnapshotDelay)
	return lab, n
}

func TestRehearsalLeavesBucketAlone(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		lab, real := newLabWithBucket(r)
		before, spare := r.Bucket.Objects(), r.AddHost()
		spare.Restore(BucketURL, recovery.Options{Key: lab.Key()})
		rehearsed := *real
		rehearsed.User = real.At(spare)
		rehearsed.awaitRun(spare)
		spare.Await("backups are paused.*"+model.TakeOverCommand, "status")
		wantRefusal(t, rehearsed.User, "owns bucket", "volume", "backup", "nb")
		wantRefusal(t, spare.User, "--take-over", "admin", "cluster", "set", "--bucket", BucketURL)

		spare.Berth("workspace", "create", "rehearsal")
		spare.Berth("admin", "user", "rm", "anna", "--yes")
		for id := range strings.FieldsSeq(spare.Berth("volume", "ls", "-A", "-o", "name")) {
			_, _ = spare.TryBerth(t.Context(), "volume", "rm", id, "--yes") // only detached volumes can be removed
		}
		time.Sleep(time.Minute)
		wantSameBucket(r, before)

		r.PowerOff(spare)
		next := r.LoseAllNodes()
		wantOutput(t, next.User, "workspace ls", "rehearsal", false)
		real.User = real.At(next)
		real.awaitRun(next)
		real.backUp()
	})
}

// The old runbook's way, with a snapshot file, must be as harmless as berthd restore.
func TestSnapshotFileDoesNotOwnBucket(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		lab, spare, file := r.Hosts[0], r.AddHost(), filepath.Join(t.TempDir(), "snapshot")
		lab.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		lab.Berth("admin", "cluster", "snapshot", "save", file)
		lab.Berth("admin", "cluster", "snapshot", "restore", file, "--yes")
		time.Sleep(time.Minute)
		wantOutput(t, lab.User, "status", "backups are paused", false)

		r.Must(exec.Command("cp", filepath.Join(lab.Dir, "secret.key"), spare.Dir).Run())
		before := r.Bucket.Objects()
		spare.Start()
		spare.Await("restored to", "admin", "cluster", "snapshot", "restore", file, "--yes")
		spare.Await("backups are paused", "status")
		time.Sleep(time.Minute)
		wantSameBucket(r, before)
	})
}

func TestFormerOwnerStops(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		lab, n := newLabWithBucket(r)
		backup := n.Berth("volume", "backups", "nb", "-o", "name")
		spare := r.AddHost()
		spare.Restore(BucketURL, recovery.Options{Key: lab.Key()})
		spare.Berth("admin", "cluster", "set", "--take-over")
		time.Sleep(time.Second)
		r.PowerOff(spare)

		before := r.Bucket.Objects()
		r.Must(lab.Client().Backups.Delete(t.Context(), backup)) // before it knows
		lab.Await("backups are paused", "status")
		wantRefusal(t, n.User, "owns bucket", "volume", "backup", "nb")
		wantSameBucket(r, before)

		lab.Berth("admin", "cluster", "set", "--take-over")
		n.backUp()
		spare.Start()
		spare.Await("backups are paused", "status")
	})
}

func TestForeignBucketIsRefused(t *testing.T) {
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		lab, other := r.Hosts[0], r.AddHost()
		for _, url := range []string{BucketURL, "none", BucketURL} { // a cluster may return to its own bucket
			lab.Berth("admin", "cluster", "set", "--bucket", url)
			time.Sleep(time.Second)
		}
		other.Start()
		other.Await("", "status")
		before := r.Bucket.Objects()
		wantRefusal(t, other.User, "belongs to another cluster", "admin", "cluster", "set", "--bucket", BucketURL)
		wantRefusal(t, other.User, "belongs to another cluster", "admin", "cluster", "set", "--bucket", BucketURL, "--take-over")
		wantOutput(t, other.User, "admin cluster get", BucketURL, false)
		wantError(t, r.AddHost().TryRestore(BucketURL, recovery.Options{Key: other.Key()}), "key is for a different cluster")
		wantSameBucket(r, before)
		other.Berth("admin", "cluster", "set", "--bucket", BucketURL+"/other")
	})
}

// All nodes are lost right after each command.
func TestRecoveryKeepsAccessRevoked(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		anna := root.AddMember("anna")
		key := root.Berth("key", "ls", "-o", "name")
		bob := root.AddMember("bob")
		submit(root.User, "first", "--", "sleep", "1")
		time.Sleep(SnapshotDelay)
		for _, c := range []struct {
			command string
			try     func(*Host) error
		}{
			{"key revoke " + key + " --yes", func(h *Host) error { _, err := anna.At(h).TryBerth(t.Context(), "ps"); return err }},
			{"admin user rm bob --yes", func(h *Host) error { _, err := bob.At(h).TryBerth(t.Context(), "ps"); return err }},
			{"admin cluster kill-switch on --yes", func(h *Host) error {
				if strings.Contains(h.Berth("status"), "kill switch") {
					return errors.New("no run starts")
				}
				return nil
			}},
		} {
			r.Must(c.try(root))
			root.Berth(strings.Fields(c.command)...)
			if root = r.LoseAllNodes(); c.try(root) == nil {
				t.Errorf("the recovery has undone berth %s", c.command)
			}
		}
	})
}

// One worker survives, one comes back late, and a new machine takes the name and the GPUs of the server.
func TestSurvivorsKeepTheirVolumes(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Workers: 2}, func(t *testing.T, r *Rack) {
		server, survivor, late := r.Hosts[0], r.Hosts[1], r.Hosts[2]
		server.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		on := func(h *Host, name string) *notebook {
			cordon(server, Without(r.Hosts, h)...)
			defer server.Berth("admin", "node", "uncordon", server.Name, survivor.Name, late.Name)
			n := newNotebook(server.User, name)
			n.backUp()
			return n
		}
		moved, kept, stopped := on(server, "moved"), on(survivor, "kept"), on(late, "stopped")
		kept.work() // no backup has these files
		stopped.work()
		stopped.stop()
		time.Sleep(SnapshotDelay)

		key := server.Key()
		r.PowerOff(server)
		r.Kill(late)
		server.loseDisk()
		server.Restore(BucketURL, recovery.Options{Key: key, TakeOver: true, Wait: 30 * time.Second})
		server.Await("host-3 is lost", "status")
		kept.AwaitRunning("kept", 1)
		kept.awaitRun(survivor)
		moved.AwaitRunning("moved", 2)
		moved.work()
		server.Await("host-1/1", "admin", "device", "ls")

		late.Start()
		r.Within(time.Minute, server.checkReady(late))
		stopped.start()
		if stopped.host != late {
			t.Errorf("the notebook runs on %s", stopped.host.Name)
		}
	})
}

// loseDisk makes a host that is off a new machine with the same name, address and GPUs.
func (h *Host) loseDisk() {
	h.Dir, h.Machine = h.rack.t.TempDir(), newMachine(h.rack.t, h.rack.config, slices.Index(h.rack.Hosts, h)+1)
}

func TestJobsAfterRecovery(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, GPUs: 1}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		root.Berth("admin", "cluster", "set", "--bucket", BucketURL)
		submit(root.User, "sweep", "--array", "0-2", "--gpus", "1", "--restart", "on-loss", "--", "sleep", "40")
		submit(root.User, "once", "--array", "0", "--", "sleep", "100")
		submit(root.User, "queued", "--gpus", "1", "--", "sleep", "1")
		root.AwaitRunning("sweep_1", 1)
		time.Sleep(SnapshotDelay)

		root = r.LoseAllNodes()
		root.Berth("wait", "sweep")
		root.Berth("wait", "queued")
		for name, want := range map[string]int{"sweep_0": 1, "sweep_1": 2, "sweep_2": 1} {
			if run, err := root.LatestRun(t.Context(), name); err != nil || run.Attempt != want {
				t.Errorf("%s: %+v, %v; want run %d", name, run, err, want)
			}
		}
		root.Await("was lost", "get", "once_0")
		root.Berth("start", "once")
		root.AwaitRunning("once_0", 2)
	})
}

// newPair returns a notebook with a backup on the server, and one on the worker.
func newPair(r *Rack) (onServer, onWorker *notebook) {
	server, worker := r.Hosts[0], r.Hosts[1]
	cordon(server, worker)
	onServer = newNotebook(server.User, "nb1")
	server.Berth("admin", "node", "uncordon", worker.Name)
	cordon(server, server)
	onWorker = newNotebook(server.User, "nb2")
	server.Berth("admin", "node", "uncordon", server.Name)
	onServer.backUp()
	onWorker.backUp()
	time.Sleep(SnapshotDelay)
	return onServer, onWorker
}

func TestTwoMachinesLoseServer(t *testing.T) {
	Run(t, twoNodes, func(t *testing.T, r *Rack) {
		server, worker := r.Hosts[0], r.Hosts[1]
		server.Await("berthd save-key", "status")
		server.Berth("admin", "cluster", "set", "--key-saved")
		wantOutput(t, server.User, "status", "save-key", false)
		onServer, onWorker := newPair(r)
		onWorker.work()
		o := recovery.Options{Key: server.Key()}
		worker.Stop()
		wantError(t, worker.TryRestore(worker.BackupsDir(), o), "still running")

		r.PowerOff(server)
		worker.Restore(worker.BackupsDir(), o)
		onServer.User, onWorker.User = worker.User, worker.User
		onServer.awaitRun(worker)
		worker.AwaitRunning("nb2", 1)
		onWorker.work()

		server.loseDisk() // the replacement has the old name
		r.Join(worker, model.NodeWorker, server)
		onWorker.backUp()
	})
}

func TestTwoMachinesLoseWorker(t *testing.T) {
	for name, removed := range map[string]bool{"unreachable": false, "removed": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, twoNodes, func(t *testing.T, r *Rack) {
				server, worker := r.Hosts[0], r.Hosts[1]
				_, n := newPair(r)
				wantRefusal(t, server.User, "is still reachable", "admin", "node", "restore", worker.Name, "--yes")
				r.PowerOff(worker)
				server.Await("host-2 is unreachable", "status")
				if removed {
					server.Berth("admin", "node", "fence", worker.Name, "--yes")
					server.Berth("admin", "node", "remove", worker.Name, "--yes", "--lose-volumes")
				}
				server.Berth("admin", "node", "restore", worker.Name, "--yes")
				server.Await("berth admin node restore host-2 --trust-backups", "get", "nb2")
				server.Berth("admin", "node", "restore", worker.Name, "--yes", "--trust-backups")
				n.awaitRun(server)
				r.Within(time.Second, func(ctx context.Context) error {
					c, err := server.Client().Cluster(ctx)
					if err == nil && c.TrustsWorkerDisks {
						err = errors.New("the cluster trusts all workers")
					}
					return err
				})
			})
		})
	}
}

// keepSnapshots returns a function that deletes the snapshots that were stored since the call.
func keepSnapshots(r *Rack) (goBack func()) {
	kept := r.Bucket.Objects()
	return func() {
		r.Bucket.Delete("/snapshots/")
		for name, data := range kept {
			if strings.Contains(name, "/snapshots/") {
				r.Bucket.Put(name, data)
			}
		}
	}
}

func TestRecoveryUsesBackupsNewerThanSnapshot(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, GPUs: 4, Programs: scoring}, func(t *testing.T, r *Rack) {
		lab, n := newLabWithBucket(r)
		deleted := n.Berth("volume", "backups", "nb", "-o", "name")
		cordon(lab, lab)
		n.Berth("up", "-d", "queued", "--template", "lab", "--gpus", "1", "--storage", "16MiB")
		time.Sleep(SnapshotDelay)
		goBack := keepSnapshots(r)

		n.work()
		n.backUp()
		r.Must(lab.Client().Backups.Delete(t.Context(), deleted))
		lab.Berth("admin", "node", "uncordon", lab.Name)
		queued := adoptNotebook(n.User, "queued")
		queued.backUp()
		n.Berth("up", "unknown", "--template", "lab", "--gpus", "1", "--storage", "16MiB")
		unknown := adoptNotebook(n.User, "unknown")
		unknown.backUp()
		last := n.Berth("volume", "backups", "unknown", "-o", "name")
		submit(n.User, "scored", waits, "--", "score", "0.5")
		time.Sleep(SnapshotDelay)
		key := lab.Key()
		r.PowerOff(lab)
		goBack()

		next := r.AddHost()
		next.Restore(BucketURL, recovery.Options{Key: key, TakeOver: true})
		anna := n.At(next)
		n.User, queued.User, unknown.User = anna, anna, anna
		wantOutput(t, anna, "volume backups nb -o name", deleted, false)
		n.awaitRun(next)
		queued.awaitRun(next)
		anna.Berth("up", "unknown", "--template", "lab", "--gpus", "1", "--storage", "16MiB", "--volume", last)
		unknown.awaitRun(next)
		anna.Await("scored", "volume", "ls") // with the backup of its results
	})
}

// The former owner has made a backup between the restore and the takeover.
func TestTakeoverReadsBucketAgain(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1}, func(t *testing.T, r *Rack) {
		lab, n := newLabWithBucket(r)
		n.stop()
		time.Sleep(SnapshotDelay)
		spare := r.AddHost()
		spare.Restore(BucketURL, recovery.Options{Key: lab.Key()})
		n.start()
		n.backUp()
		spare.Berth("admin", "cluster", "set", "--take-over")
		time.Sleep(5 * time.Second)
		n.User = n.At(spare)
		n.start()
	})
}

// Jobs without a restart policy resume when their owner starts them. The second disaster comes before any new backup.
func TestStartAfterTwoRecoveries(t *testing.T) {
	tier.Gate(t)
	Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		root, n := newLabWithBucket(r)
		root.Berth("admin", "cluster", "set", "--backup-interval", "10m")
		submit(root.User, "single", "--", "train")
		submit(root.User, "sweep", "--array", "0", "--", "train")
		submit(root.User, "gang", "--gang", "2", "--restart", "never", "--", "train")
		time.Sleep(12 * time.Minute)
		root = r.LoseAllNodes()
		n.At(root).AwaitRunning("nb", 2)
		for _, job := range []string{"single", "sweep", "gang"} {
			root.Berth("start", job)
			root.Berth("wait", job, "--timeout", "1m") // succeeds only with its checkpoint
		}
		time.Sleep(SnapshotDelay)
		root = r.LoseAllNodes()
		n.User = n.At(root)
		n.awaitRun(root)
	})
}
