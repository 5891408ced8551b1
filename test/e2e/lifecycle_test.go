package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"berth/api/client"
	"berth/gpu"
	"berth/model"
	"berth/runtime/crilog"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// pid returns the ID of a container's first process: the process in the cgroup with the
// earliest start time. The lowest ID isn't sufficient, because the kernel reuses process IDs.
func pid(t *testing.T, run string) (first int) {
	t.Helper()
	raw, err := os.ReadFile(testdaemon.CgroupOf(t, "pids", run) + "/cgroup.procs")
	if err != nil {
		t.Fatalf("run %s has no cgroup: %v", run, err)
	}
	earliest := 0
	for _, field := range strings.Fields(string(raw)) {
		n, err := strconv.Atoi(field)
		if err != nil {
			t.Fatal(err)
		}
		if began := startTime(t, n); began > 0 && (first == 0 || began < earliest) {
			first, earliest = n, began
		}
	}
	return first
}

// startTime returns the start time of a process in clock ticks since boot, or 0 if the process
// has ended.
func startTime(t *testing.T, pid int) int {
	t.Helper()
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(raw), ") ")
	began, err := strconv.Atoi(strings.Fields(rest)[19])
	if err != nil {
		t.Fatal(err)
	}
	return began
}

// allFree waits until every GPU is free. A GPU is released shortly after the end of its run.
func (d *daemon) allFree() {
	d.T.Helper()
	d.Eventually("all GPUs are free", func(ctx context.Context) error {
		n := 0
		for dev, err := range client.All(ctx, d.Client.Devices, client.ListOptions{}) {
			if err != nil {
				return err
			}
			if dev.State == gpu.Free {
				n++
			}
		}
		if n != 8 {
			return fmt.Errorf("%d of 8 GPUs are free", n)
		}
		return nil
	})
}

// waitForOutput waits until the log of a run has a text.
func (d *daemon) waitForOutput(run, text string) {
	d.T.Helper()
	d.Eventually("the container says "+text, func(context.Context) error {
		raw, err := crilog.ReadFile(filepath.Join(d.Data(), "logs", run+".log"))
		if err == nil && !strings.Contains(string(raw), text) {
			err = fmt.Errorf("the output is %q", raw)
		}
		return err
	})
}

func TestLifeOfAnInstance(t *testing.T) {
	tier.MainPath(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	created := d.Create("box", "demo")
	if created.Status != model.StatusPending || created.Run == "" {
		t.Errorf("created: %s, run %q", created.Status, created.Run)
	}
	first := d.WaitFor("box", "running")
	run, err := d.Client.Runs.Get(t.Context(), first.Run)
	if err != nil {
		t.Fatal(err)
	}
	if run.Phase != model.PhaseRunning || len(run.Devices) != 1 || run.Times.Running.IsZero() {
		t.Errorf("run: %+v", run)
	}
	d.stopAndCheck("box")
	if _, err := d.Client.RestartInstance(t.Context(), "box"); err != nil {
		t.Fatal(err)
	}
	d.Eventually("a third run is running", func(ctx context.Context) error {
		inst, err := d.Client.Instances.Get(ctx, "box")
		if err != nil || inst.Attempts != 3 || inst.Status != model.StatusRunning {
			return fmt.Errorf("%+v %w", inst, err)
		}
		return nil
	})
	if _, err := d.Client.DeleteInstance(t.Context(), "box"); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("box", "deleted")
	d.allFree()
}

func TestKilledDaemonAdopts(t *testing.T) {
	tier.MainPath(t)
	tier.Invariant(t)
	t.Parallel()
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		t.Run(sig.String(), func(t *testing.T) {
			d := newDaemon(t)
			d.Up()
			d.Prepare()
			d.Create("box", "demo")
			inst := d.WaitFor("box", "running")
			before := pid(t, inst.Run)
			started := startTime(t, before)
			d.Signal(sig)
			if pid(t, inst.Run) != before {
				t.Fatal("the container ended with the daemon")
			}
			d.Up()
			again := d.WaitFor("box", "running")
			if again.Run != inst.Run || pid(t, again.Run) != before || startTime(t, before) != started {
				t.Errorf("the adopted container is a different one: run %s, then %s", inst.Run, again.Run)
			}
		})
	}
}

// TestEndWhileTheDaemonIsDown checks that a restarted daemon records the end of a container
// that ended while the daemon was down.
func TestEndWhileTheDaemonIsDown(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Create("box", "demo")
	inst := d.WaitFor("box", "running")
	first := pid(t, inst.Run)
	d.Eventually("the workload writes its counter", func(context.Context) error {
		_, err := os.Stat(fmt.Sprintf("/proc/%d/root/tmp/counter", first))
		return err
	})
	d.Kill()
	if err := syscall.Kill(first, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	d.Up()
	d.Eventually("the end of the run is recorded", func(ctx context.Context) error {
		run, err := d.Client.Runs.Get(ctx, inst.Run)
		if err != nil || !run.Phase.IsTerminal() {
			return fmt.Errorf("%+v %w", run, err)
		}
		return nil
	})
	d.allFree()
}

func TestContainerThatExitsAtOnce(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Template("exits", "exit", "3")
	d.Create("box", "exits")
	d.Eventually("the failed run is recorded", func(ctx context.Context) error {
		inst, err := d.Client.Instances.Get(ctx, "box")
		switch {
		case err != nil:
			return err
		case inst.Status != model.StatusFailed:
			return fmt.Errorf("the run is %s", inst.Status)
		case !strings.Contains(inst.Message, "3"):
			t.Errorf("the message doesn't tell the exit code: %s", inst.Message)
		}
		return nil
	})
	d.allFree()
}

func TestContainerThatIgnoresTERM(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.Template("stubborn", "ignore-term")
	d.Create("box", "stubborn")
	d.waitForOutput(d.WaitFor("box", "running").Run, "ready")
	d.stopAndCheck("box")
}

// TestTheNinthWaits checks that the ninth instance on eight GPUs stays pending with a reason,
// and runs as soon as a GPU is free.
func TestTheNinthWaits(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := newDaemon(t, "--node-cpu-milli", "16000")
	d.Up()
	d.Prepare()
	for i := range 8 {
		d.Create(fmt.Sprintf("box-%d", i), "demo")
	}
	asked := d.RunWithInput("", "up", "box-8", "--dry-run", "-t", "demo", "--gpus", "1", "--storage", "16MiB")
	if asked.Code != 5 || !strings.Contains(asked.Stdout, " has no free GPU") {
		t.Errorf("a dry run for the ninth GPU: exit code %d\n%s%s", asked.Code, asked.Stdout, asked.Stderr)
	}
	ninth := d.RunWithInput("", "up", "-d", "box-8", "-t", "demo", "--gpus", "1", "--storage", "16MiB")
	if !strings.Contains(ninth.Stdout, "box-8 is pending") {
		t.Fatalf("the ninth: exit code %d\n%s%s", ninth.Code, ninth.Stdout, ninth.Stderr)
	}
	d.WaitFor("box-0", "running")
	if _, err := d.Client.StopInstance(t.Context(), "box-0"); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("box-8", "running")
}
