package simrack

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/api/client"
	"berth/model"
	"berth/test/support/tier"
)

// startLab starts the instance lab on a host, and returns the path of a file on its volume. Other hosts get no new runs.
func startLab(r *Rack, h *Host) (file string) {
	first := r.Hosts[0]
	cordon(first, Without(r.Hosts, h)...)
	_, err := first.Client().PutTemplate(r.t.Context(),
		model.Template{Name: "lab", Kind: model.KindInteractive, Spec: model.Spec{Image: Image, VolumePath: "/data"}})
	r.Must(err)
	first.Berth("up", "lab", "--template", "lab", "--gpus", "1", "--storage", "16MiB")
	file = HostPath(h.Containers.Started()[0], "/data/thesis")
	r.Must(os.WriteFile(file, nil, 0o600))
	return file
}

// checkLabUndisturbed checks that the first container of lab still runs, and has its file.
func checkLabUndisturbed(at *Host, file string) {
	r := at.rack
	r.t.Helper()
	at.Await(`"reason": "running"`, "get", "lab", "-o", "json")
	_, h := at.AwaitRunning("lab", 1)
	if _, err := os.Stat(file); err != nil || len(h.Containers.Started()) != 1 {
		r.t.Errorf("%d containers have started; the file on the volume: %v", len(h.Containers.Started()), err)
	}
}

// createWorkspace creates a workspace as soon as a server accepts writes.
func createWorkspace(at *Host, slug string) {
	at.rack.t.Helper()
	at.rack.Within(time.Minute, func(ctx context.Context) error {
		_, err := at.Client().Workspaces.Create(client.WithIdempotencyKey(ctx, slug), model.CreateWorkspaceRequest{Slug: slug})
		return err
	})
}

func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	if err == nil || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(err.Error(), text) }) {
		t.Fatalf("want an error with %q: %v", texts, err)
	}
}

// awaitRefusal waits until old servers have ended with the advice to join the recovered server.
func awaitRefusal(t *testing.T, recovered *Host, old ...*Host) {
	t.Helper()
	for _, h := range old {
		wantError(t, h.AwaitEnd(), fmt.Sprintf("On %s, run: berthd rejoin %s", h.Name, recovered.Address()))
	}
}

// Two of three servers are lost. The third server goes on alone, the worker follows it, and the worker's container never
// stops. Then the lost servers come back with their old data, and join again as they advise.
func TestLostMajority(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 3, Workers: 1}, func(t *testing.T, r *Rack) {
		left, gone := r.Hosts[0], r.Servers()[1:]
		file := startLab(r, r.Workers()[0])
		r.PowerOff(gone...)
		left.Await("ERROR: the cluster has been read-only for .*Start berthd on ", "status")
		_, err := left.TryBerth(t.Context(), "workspace", "create", "too-few")
		wantError(t, err, "exit code 6")

		left.Stop()
		r.Must(left.Recover())
		left.Start()
		createWorkspace(left, "goes-on")
		for _, h := range gone {
			h.Start()
			awaitRefusal(t, left, h)
		}
		for _, h := range gone {
			r.Must(h.Rejoin(left.Address()))
			h.Start()
		}
		left.AwaitVoters(3)
		for _, h := range gone {
			h.Berth("workspace", "get", "goes-on")
		}
		checkLabUndisturbed(r.Hosts[0], file)
	})
}

// One of three servers is recovered, and the other two start with their old data, as they do when the power returns. In
// every order the old servers must stop, and the recovered server must keep its data.
func TestLostServersComeBack(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 3}, func(t *testing.T, r *Rack) {
		left, a, b := r.Hosts[0], r.Hosts[1], r.Hosts[2]
		r.Kill(r.Hosts...)
		restoreA, restoreB := a.SaveData(), b.SaveData()
		startOld := func() { restoreA(); restoreB(); a.Start(); b.Start() }
		r.Must(left.Recover())
		left.Start()
		createWorkspace(left, "after-recovery")

		for i, start := range []func(){
			startOld,
			func() { r.Kill(left); startOld(); left.Start() },
			func() { r.Kill(left); startOld(); createWorkspace(b, "lost"); left.Start() },
		} {
			start()
			awaitRefusal(t, left, a, b)
			createWorkspace(left, fmt.Sprint("later-", i))
			if all := left.Berth("workspace", "ls"); !strings.Contains(all, "after-recovery") || strings.Contains(all, "lost") {
				t.Errorf("the workspaces after order %d:\n%s", i, all)
			}
			left.Await("On host-2, run: berthd rejoin", "admin", "cluster", "status")
			left.Await("On host-3, run: berthd rejoin", "admin", "cluster", "status")
		}

		for _, h := range []*Host{a, b} {
			left.Await("", "admin", "node", "fence", h.Name, "--yes")
			left.Berth("admin", "node", "remove", h.Name, "--yes")
		}
		startOld()
		awaitRefusal(t, left, a, b)

		r.Kill(left) // the old servers remember the recovery
		a.Start()
		b.Start()
		awaitRefusal(t, left, a, b)
	})
}

// The Raft log of a server is damaged while an instance with a volume runs there. berthd refuses to start and names a
// command. After that command, the server votes again, and the container has never stopped.
func TestDamagedLogKeepsVolumes(t *testing.T) {
	tier.Invariant(t)
	Run(t, Config{Servers: 3}, func(t *testing.T, r *Rack) {
		damaged := r.Hosts[1]
		file := startLab(r, damaged)
		r.Kill(damaged)
		path := filepath.Join(damaged.Dir, "raft", "raft.db")
		log, err := os.ReadFile(path)
		r.Must(err)
		r.Must(os.WriteFile(path, bytes.ReplaceAll(log, []byte("/data"), []byte("/date")), 0o600))
		damaged.Start()
		wantError(t, damaged.AwaitEnd(), "berthd rejoin")

		r.Must(damaged.Rejoin(""))
		damaged.Start()
		damaged.AwaitVoters(3)
		checkLabUndisturbed(r.Hosts[0], file)
	})
}

// A host with a volume is removed. The operator reads which volume is lost. With an empty data directory, the host joins
// as a new node with the same name and the same GPUs.
func TestRemovedHostJoinsAgain(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		first, removed := r.Hosts[0], r.Hosts[1]
		startLab(r, removed)
		r.PowerOff(removed)
		first.Await("", "admin", "node", "fence", removed.Name, "--yes")
		_, err := first.TryBerth(t.Context(), "admin", "node", "remove", removed.Name, "--yes")
		wantError(t, err, "lab (16 MiB)", "berthd rejoin")
		first.Berth("admin", "node", "remove", removed.Name, "--yes", "--lose-volumes")

		removed.Dir = t.TempDir()
		r.Join(first, model.NodeWorker, removed)
		first.Berth("up", "next", "--template", "lab", "--gpus", "2")
	})
}

// The only server and a worker swap their roles. Both daemons start again, and the container goes on.
func TestRolesSwap(t *testing.T) {
	Run(t, Config{Servers: 1, Workers: 1}, func(t *testing.T, r *Rack) {
		first, second := r.Hosts[0], r.Hosts[1]
		file := startLab(r, second)
		first.Berth("admin", "node", "set", second.Name, "--role", "server")
		second.Await(`"leader": "\w`, "status", "-o", "json")
		second.Berth("admin", "node", "set", first.Name, "--role", "worker")
		first.Await(`"role": "worker"`, "status", "-o", "json")
		checkLabUndisturbed(second, file)
	})
}
