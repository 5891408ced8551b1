package e2e

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"berth/agent"
	"berth/api/client"
	"berth/model"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestCrashMatrix kills the daemon at each named point of a start and of a stop. After a
// restart of the daemon there must be exactly one container, or none, and the host must have no
// leftover resources (newDaemon checks the leftovers).
func TestCrashMatrix(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	points := agent.CrashPoints()
	stop := slices.Index(points, "before-term")
	for _, point := range points[:stop] {
		t.Run("start/"+point, func(t *testing.T) { crashInStart(t, point) })
	}
	for _, point := range points[stop:] {
		t.Run("stop/"+point, func(t *testing.T) { crashInStop(t, point) })
	}
}

func crashInStart(t *testing.T, point string) {
	t.Parallel()
	d := newDaemon(t)
	d.Up("BERTH_CRASH_AT=" + point)
	d.Prepare()
	d.createServer("box", "count")
	d.Create("box", "box")
	d.Wait()
	d.Up()
	inst := d.WaitFor("box", "running")
	if inst.Attempts != 1 {
		t.Errorf("the instance had %d attempts after the crash, want 1", inst.Attempts)
	}
	if n := testdaemon.ReadLines(t, d.Ctr("tasks", "ls", "-q")); n != 1 {
		t.Errorf("%d containers run, not 1", n)
	}
	d.stopAndCheck("box")
}

func crashInStop(t *testing.T, point string) {
	t.Parallel()
	d := newDaemon(t)
	d.Up("BERTH_CRASH_AT=" + point)
	d.Prepare()
	// A stop passes every crash point only if the program ignores SIGTERM.
	d.createServer("stubborn", "ignore-term")
	d.Create("box", "stubborn")
	d.waitForOutput(d.WaitFor("box", "running").Run, "ready")
	// The daemon may crash before the response is sent.
	if _, err := d.Client.StopInstance(t.Context(), "box"); err != nil && model.CodeOf(err) != model.CodeUnavailable {
		t.Fatal(err)
	}
	d.Wait()
	d.Up()
	d.stopAndCheck("box")
}

// createServer creates a template with a volume, a port and a probe. The busybox web server
// answers the probe; behaviour is the argument of the workload program.
func (d *daemon) createServer(name, behaviour string) {
	d.T.Helper()
	if _, err := d.Client.PutTemplate(d.T.Context(), model.Template{
		Name: name, Spec: model.Spec{Image: testdaemon.ImageName, StopGrace: new(int64(1)),
			Command:    []string{"/bin/sh", "-c", "echo hello >/tmp/index.html; httpd -p 8080 -h /tmp; exec /bin/workload " + behaviour},
			VolumePath: "/data", Ports: []model.Port{{Name: "page", Number: "8080", Protocol: "HTTP", Publish: true}},
			Probe: &model.Probe{HTTPPath: "/", Port: "page"}}, Kind: model.KindInteractive,
	}); err != nil {
		d.T.Fatal(err)
	}
}

// stopAndCheck stops an instance if necessary, and checks that no container of the instance
// runs, that the GPU is free, and that the instance can start again.
func (d *daemon) stopAndCheck(name string) {
	d.T.Helper()
	if _, err := d.Client.StopInstance(d.T.Context(), name); err != nil {
		d.T.Fatal(err)
	}
	inst := d.WaitFor(name, "stopped")
	run, err := d.Client.Runs.Get(d.T.Context(), inst.Run)
	if err != nil {
		d.T.Fatal(err)
	}
	if run.Phase != model.PhaseStopped {
		d.T.Errorf("the run ended %s (%s: %s), not stopped", run.Phase, run.Reason, run.Message)
	}
	d.allFree()
	if n := d.Containers(); n != 0 {
		d.T.Errorf("%d containers are left after their GPUs were released", n)
	}
	if _, err := d.Client.StartInstance(d.T.Context(), name); err != nil {
		d.T.Fatal(err)
	}
	d.WaitFor(name, "running")
}

// TestNoAcknowledgedWriteIsLost checks that every acknowledged write is present after kill -9
// of the daemon (docs/internals/rules/invariants.md, I8).
func TestNoAcknowledgedWriteIsLost(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	const writers = 16
	d := newDaemon(t)
	d.Up()
	acknowledged := make([][]string, writers)
	var group sync.WaitGroup
	reached := make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(t.Context())
	for i := range writers {
		group.Go(func() {
			for n := 0; ; n++ {
				w, err := d.Client.Workspaces.Create(ctx, model.CreateWorkspaceRequest{Slug: fmt.Sprintf("w-%d-%d", i, n)})
				if err != nil {
					return // the daemon was killed
				}
				acknowledged[i] = append(acknowledged[i], w.ID)
				if n == 20 {
					select {
					case reached <- struct{}{}:
					default:
					}
				}
			}
		})
	}
	<-reached
	d.Kill()
	cancel()
	group.Wait()
	d.Up()
	there := map[string]bool{}
	for w, err := range client.All(t.Context(), d.Client.Workspaces, client.ListOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		there[w.ID] = true
	}
	total := 0
	for _, ids := range acknowledged {
		for _, id := range ids {
			total++
			if !there[id] {
				t.Errorf("the acknowledged workspace %s is lost", id)
			}
		}
	}
	t.Logf("%d writes were acknowledged, %d workspaces are there", total, len(there))
}
