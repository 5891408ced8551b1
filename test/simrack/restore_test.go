package simrack

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/cluster/notify/send"
	"berth/runtime"
	"berth/test/support/tier"
)

// A disk that was made after the snapshot is a detached volume of its owner, also if the server had lost its state. The
// disks of a workspace that the snapshot lacks are left to the cluster admins.
func TestRestoreKeepsNewDisks(t *testing.T) {
	programs := map[string]Program{"count": func(_ context.Context, spec runtime.Spec) int { // fails unless it has run on this disk before
		if err := os.Mkdir(HostPath(spec, "/workspace/saved"), 0o700); os.IsExist(err) {
			return 0
		}
		return 1
	}}
	for name, stateLost := range map[string]bool{"state replaced": false, "state lost": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: programs}, func(t *testing.T, r *Rack) {
				server, file := r.Hosts[0], filepath.Join(t.TempDir(), "snapshot")
				anna := server.AddMember("anna")
				server.Berth("admin", "cluster", "snapshot", "save", file)
				submit(anna, "first", "--", "count", "runs")
				anna.Await("exit code 1", "get", "first")
				run, err := anna.LatestRun(t.Context(), "first")
				r.Must(err)
				server.Berth("workspace", "create", "lab")
				submit(server.User, "other", "--workspace", "lab", "--", "count", "runs")
				server.Await("exit code 1", "get", "other", "--workspace", "lab")
				if stateLost {
					server.Stop()
					r.Must(os.RemoveAll(filepath.Join(server.Dir, "raft")))
					server.Start()
				}
				server.Await("restored to", "admin", "cluster", "snapshot", "restore", file, "--yes")
				anna.Await(run.Volume+`.*"detached": true.*"owner": "anna"`, "volume", "ls", "-o", "json")
				if !stateLost {
					anna.Await(`"job": "`+run.Instance, "volume", "ls", "-o", "json") // so the disk counts as history
				}
				submit(anna, "second", "--volume", run.Volume, waits, "--", "count", "runs")
				server.Await("other", "volume", "ls", "--workspace", "restored")
				if out, err := anna.TryBerth(t.Context(), "volume", "ls", "--workspace", "restored"); err == nil {
					t.Errorf("anna sees the disks of another workspace: %s", out)
				}
				submit(server.User, "third", "--workspace", "restored", "--volume", "other", waits, "--", "count", "runs")
			})
		})
	}
}

// The restore quarantines a container that has ended, or is gone, when the agent of its host comes back.
func TestVanishedContainerBlocksNoGPU(t *testing.T) {
	for name, deleted := range map[string]bool{"ended": false, "deleted": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
				server, worker, file := r.Hosts[0], r.Hosts[1], filepath.Join(t.TempDir(), "snapshot")
				cordon(server, server)
				server.Berth("admin", "cluster", "snapshot", "save", file)
				submit(server.User, "gone", "--gpus", "2", "--", "sleep", "infinity")
				run, _ := server.AwaitRunning("gone", 1)
				r.Kill(worker)
				worker.Containers.VanishAll()
				if deleted {
					r.Must(worker.Containers.Delete(t.Context(), run.ID))
				}
				server.Berth("admin", "cluster", "snapshot", "restore", file, "--yes")
				worker.Start()
				submit(server.User, "next", "--gpus", "2", "--", "sleep", "infinity")
				server.AwaitRunning("next", 1)
			})
		})
	}
}

func TestRestoreKeepsDiskOfJobThatWaited(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		cordon(root, root)
		submit(root.User, "late", "--", "train", "on")
		restore := saveSnapshot(t, root)
		root.Berth("admin", "node", "uncordon", root.Name)
		root.AwaitRunning("late", 1)
		root.Berth("stop", "late", "--wait")
		restore()
		time.Sleep(5 * time.Second)
		wantResults(t, root.User, "late", "best.pt")
		root.Berth("start", "late")
		root.Berth("wait", "late") // succeeds only with its checkpoint
	})
}

func TestQuarantinedJobOfRemovedUser(t *testing.T) {
	Run(t, Config{Servers: 1, Programs: resumable}, func(t *testing.T, r *Rack) {
		root := r.Hosts[0]
		eve := root.AddMember("eve")
		restore := saveSnapshot(t, root)
		submit(eve, "first", "--gpus", "1", "--", "train", "on")
		submit(eve, "second", "--", "sleep", "infinity")
		first, _ := eve.AwaitRunning("first", 1)
		second, _ := eve.AwaitRunning("second", 1)
		restore()
		time.Sleep(10 * time.Second)
		wantRefusal(t, root.User, "--volume "+first.Volume, "admin", "node", "adopt", root.Name, first.ID)
		submit(root.User, "next", "--gpus", "1", "--volume", "first", "--", "train", "on")
		time.Sleep(5 * time.Second)
		wantOutput(t, root.User, "queue -o json", "berth admin node reap "+root.Name+" "+first.ID, true)
		wantOutput(t, root.User, "admin user rm eve --yes", "1 quarantined container ("+second.ID, true)
		exited := make(chan runtime.Exit)
		go func() {
			exit, _ := root.Containers.Wait(t.Context(), first.ID)
			exited <- exit
		}()
		root.Berth("admin", "node", "reap", root.Name, first.ID)
		if exit := <-exited; exit.Code != 143 {
			t.Errorf("exit code %d, want that of SIGTERM", exit.Code)
		}
		root.Berth("wait", "next")
		if left := root.Containers.Running(); len(left) > 0 {
			t.Errorf("still running: %v", left)
		}
	})
}

func TestRestoreNotifiesOwnersOfLostWork(t *testing.T) {
	tier.Gate(t)
	var mu sync.Mutex
	var messages string
	notify := func(_ context.Context, m send.Message) error {
		mu.Lock()
		defer mu.Unlock()
		text, err := json.Marshal(m)
		messages += string(text)
		return err
	}
	Run(t, Config{Servers: 1, Notify: notify}, func(t *testing.T, r *Rack) {
		root, file := r.Hosts[0], filepath.Join(t.TempDir(), "snapshot")
		anna := root.AddMember("anna")
		anna.Berth("notify", "add", "https://chat.example.org/anna", "--on", "failed")
		for _, name := range []string{"survivor", "finished", "rerun"} {
			submit(anna, name, "--", "sleep", "9999")
			anna.AwaitRunning(name, 1)
		}
		anna.Berth("stop", "rerun")
		cordon(root, root)
		submit(anna, "queued", "--", "sleep", "9999")
		root.Berth("admin", "cluster", "snapshot", "save", file)
		root.Berth("admin", "node", "uncordon", root.Name)
		anna.AwaitRunning("queued", 1)
		root.Berth("stop", "anna/finished")
		anna.Berth("start", "rerun")
		for name, shape := range trainShapes {
			submit(anna, "new-"+name, append(shape.flags, "--", "sleep", "9999")...)
		}
		root.Berth("workspace", "create", "lab")
		root.Berth("member", "add", "anna", "-w", "lab")
		submit(anna, "elsewhere", "-w", "lab", "--", "sleep", "9999")
		root.Berth("admin", "cluster", "snapshot", "restore", file, "--yes")
		time.Sleep(5 * time.Minute)
		mu.Lock()
		defer mu.Unlock()
		for subject, want := range map[string]int{"job survivor": 0, "job finished": 1, "job rerun": 1, "job queued": 1,
			"job new-job": 1, "array new-array": 1, "gang new-gang": 1, "array new-sweep": 1, "job elsewhere": 1} {
			if got := strings.Count(messages, `"title":"`+subject+" was "); got != want {
				t.Errorf("%d notifications about %s, want %d", got, subject, want)
			}
		}
		if t.Failed() {
			t.Log(messages)
		}
	})
}
