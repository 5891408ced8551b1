package simrack

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"berth/runtime"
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
	for name, isStateLost := range map[string]bool{"state replaced": false, "state lost": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Programs: programs}, func(t *testing.T, r *Rack) {
				server, file := r.Hosts[0], filepath.Join(t.TempDir(), "snapshot")
				anna := server.AddMember("anna")
				server.Berth("cluster", "snapshot", "save", file)
				submit(anna, "first", "--", "count", "runs")
				anna.Await("exit code 1", "job", "get", "first")
				run, err := anna.LatestRun(t.Context(), "first")
				r.Must(err)
				server.Berth("workspace", "create", "lab")
				submit(server.User, "other", "--workspace", "lab", "--", "count", "runs")
				server.Await("exit code 1", "job", "get", "other", "--workspace", "lab")
				if isStateLost {
					server.Stop()
					r.Must(os.RemoveAll(filepath.Join(server.Dir, "raft")))
					server.Start()
				}
				server.Await("was restored", "cluster", "snapshot", "restore", file, "--yes")
				anna.Await(run.Volume+`.*"detached": true.*"owner": "anna"`, "volume", "ls", "-o", "json")
				if !isStateLost {
					anna.Await(`"job": "`+run.Instance, "volume", "ls", "-o", "json") // so the disk counts as history
				}
				submit(anna, "second", "--volume", run.Volume, "--wait", "--", "count", "runs")
				server.Await("other", "volume", "ls", "--workspace", "restored")
				if out, err := anna.TryBerth(t.Context(), "volume", "ls", "--workspace", "restored"); err == nil {
					t.Errorf("anna sees the disks of another workspace: %s", out)
				}
				submit(server.User, "third", "--workspace", "restored", "--volume", "other", "--wait", "--", "count", "runs")
			})
		})
	}
}

// The restore quarantines a container that has ended, or is gone, when the agent of its host comes back.
func TestVanishedContainerBlocksNoGPU(t *testing.T) {
	for name, isDeleted := range map[string]bool{"ended": false, "deleted": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
				server, worker, file := r.Hosts[0], r.Hosts[1], filepath.Join(t.TempDir(), "snapshot")
				cordon(server, server)
				server.Berth("cluster", "snapshot", "save", file)
				submit(server.User, "gone", "--gpus", "2", "--", "sleep", "infinity")
				run, _ := server.AwaitRunning("gone", 1)
				r.Kill(worker)
				worker.Containers.VanishAll()
				if isDeleted {
					r.Must(worker.Containers.Delete(t.Context(), run.ID))
				}
				server.Berth("cluster", "snapshot", "restore", file, "--yes")
				worker.Start()
				submit(server.User, "next", "--gpus", "2", "--", "sleep", "infinity")
				server.AwaitRunning("next", 1)
			})
		})
	}
}
