package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/model"
	testdaemon "berth/test/support/daemon"
)

// latestRun returns the latest run of an instance.
func (d *daemon) latestRun(name string) *model.Run {
	d.T.Helper()
	run, err := d.Client.Runs.Get(d.T.Context(), testdaemon.RunJSON[model.Instance](d.Daemon, "get", name).Run)
	if err != nil {
		d.T.Fatal(err)
	}
	return run
}

// TestKilledAtStartIsCharged kills berthd right after it has started a job, which then ends while berthd is down.
func TestKilledAtStartIsCharged(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up("BERTH_CRASH_AT=after-start")
	d.Prepare()
	d.Run("admin", "price", "set", "gpu", "*", "36")

	submitted := time.Now()
	d.RunWithInput("", "run", "-d", "short", "--image", "demo:latest", "--gpus", "1", "--", "sleep", "3") // berthd may die before it answers
	d.Wait()
	time.Sleep(6 * time.Second)
	longest := time.Since(submitted)

	d.Up()
	d.Run("wait", "short")
	run := d.latestRun("short")
	charged := time.Duration(run.ChargedMS) * time.Millisecond
	if charged < 2*time.Second || charged > longest || run.Cost != model.Cost(36_000_000, run.ChargedMS) {
		t.Errorf("a job of 3s is charged %d micro-USD for %s", run.Cost, charged)
	}
}

// TestStartWaitsForContainerdsDisk fills containerd's disk. A job says what it's waiting for, runs once there's space,
// and still has its max duration, which is shorter than the wait.
func TestStartWaitsForContainerdsDisk(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	disk := filepath.Join(d.Dir, "disk")
	defer d.onSmallDisk(disk, 64)()
	spawn, end := containerdOf(t, filepath.Join(disk, "c"))
	d.Args = []string{"--containerd-address", spawn()}
	defer end()
	defer d.CleanUp()
	d.Up()
	d.Prepare()

	filler := fill(t, disk, 0)
	d.Run("run", "-d", "patient", "--image", "demo:latest", "--max-duration", "20s", "--", "echo", "done")
	waiting := d.WaitStatus("patient", model.StatusPending, "no_space")
	wantText(t, waiting.Message, "waiting for disk space", "no space left")

	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	d.Run("wait", "patient")
	if run := d.latestRun("patient"); run.Attempt != 1 || strings.TrimSpace(d.Run("logs", "patient")) != "done" {
		t.Errorf("run %d ended as %s: %s", run.Attempt, run.Phase, run.Message)
	}
}
