package e2e

import (
	"context"
	"fmt"
	"testing"

	"berth/model"
	testdaemon "berth/test/support/daemon"
)

// TestOutOfMemory checks that a run that exceeds its memory limit ends with the reason "out of
// memory", whichever process the kernel killed, and that the restart policy restarts the run
// after a visible back-off, up to the maximum number of restarts.
func TestOutOfMemory(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	const hungry = "dd if=/dev/zero of=/dev/null bs=300M count=1"
	d.CreateTemplate(model.Template{Name: "main", Spec: model.Spec{Command: testdaemon.Shell("exec " + hungry)}})
	d.CreateTemplate(model.Template{Name: "child", Spec: model.Spec{Command: testdaemon.Shell(hungry + "; exit 3")}})
	d.CreateTemplate(model.Template{Name: "survivor", Spec: model.Spec{Command: testdaemon.Shell(hungry + "; exit 0")}})
	twice := func(n *model.CreateInstanceRequest) {
		n.RestartPolicy = model.RestartRequest{Mode: model.RestartOnFailure, MaxRestarts: new(1)}
	}
	// The test creates the next instance only after the restart delay of the first has begun: a short delay could end
	// unseen while the test waits for another instance.
	d.CreateInstance("called-off", "main", twice)
	off := d.WaitStatus("called-off", model.StatusPending, model.ReasonRestartBackoff)
	d.StopInstance("called-off")
	d.CreateInstance("main", "main", twice)
	waiting := d.WaitStatus("main", model.StatusPending, model.ReasonRestartBackoff)
	wantText(t, waiting.Message, "restart 1 of 1", "128 MiB")
	d.CreateInstance("child", "child", nil)
	d.CreateInstance("survivor", "survivor", nil)

	wantText(t, d.WaitStatus("child", model.StatusFailed, "child_oom_killed").Message, "limit 128 MiB", "code 3", "--memory")
	run := d.waitForEnd("survivor")
	if run.Phase != model.PhaseSucceeded || !run.OOM {
		t.Errorf("the run continues after the OOM kill of a child process: phase %s, OOM %t: %s", run.Phase, run.OOM, run.Message)
	}
	wantText(t, run.Message, "128 MiB")

	given := d.WaitStatus("main", model.StatusFailed, "oom_killed")
	wantText(t, given.Message, "limit 128 MiB", "--memory", "restart limit reached (1)")
	if given.Attempts != 2 {
		t.Errorf("the instance had %d runs, want 2", given.Attempts)
	}
	if run := d.waitForEnd("main"); !run.OOM || run.NotBefore.IsZero() || run.Times.Assigned.Before(run.NotBefore) {
		t.Errorf("the second run: OOM %t, placed at %s, its restart delay ended at %s", run.OOM, run.Times.Assigned, run.NotBefore)
	}
	after, err := d.Client.Instances.Get(t.Context(), "called-off")
	if err != nil {
		t.Fatal(err)
	}
	if after.Status != model.StatusStopped || after.Attempts != off.Attempts || after.Run != off.Run {
		t.Errorf("after a stop during the restart delay, the instance is %s and has %d runs, want %d", after.Status, after.Attempts, off.Attempts)
	}
}

// waitForEnd waits until the latest run of an instance has ended, and returns the run.
func (d *daemon) waitForEnd(name string) *model.Run {
	d.T.Helper()
	var run *model.Run
	d.Eventually("the run of "+name+" has ended", func(ctx context.Context) error {
		inst, err := d.Client.Instances.Get(ctx, name)
		if err != nil {
			return err
		}
		run, err = d.Client.Runs.Get(ctx, inst.Run)
		if err == nil && !run.Phase.IsTerminal() {
			err = fmt.Errorf("it is %s (%s: %s)", run.Phase, run.Reason, run.Message)
		}
		return err
	})
	return run
}

// TestProbeAndJob checks that a program that never becomes ready is stopped at the probe's
// timeout with the probe's last answer in the message, and that a job that exits at once counts
// as ended and isn't restarted.
func TestProbeAndJob(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	ports := []model.Port{{Name: "page", Number: "8080", Protocol: "HTTP"}}
	// The busybox web server runs scripts below cgi-bin; the script sets the HTTP status.
	broken := "mkdir -p /tmp/w/cgi-bin; printf '#!/bin/sh\\nprintf \"Status: " +
		"503 Busy\\\\r\\\\n\\\\r\\\\nno\"\\n' >/tmp/w/cgi-bin/x; chmod +x /tmp/w/cgi-bin/x; exec httpd -f -p 8080 -h /tmp/w"
	d.CreateTemplate(model.Template{Name: "silent", Spec: model.Spec{Command: testdaemon.Shell("exec sleep 1000"),
		Ports: ports, Probe: &model.Probe{HTTPPath: "/", Port: "page", Timeout: 2}}})
	d.CreateTemplate(model.Template{Name: "broken", Spec: model.Spec{Command: testdaemon.Shell(broken),
		Ports: ports, Probe: &model.Probe{HTTPPath: "/cgi-bin/x", Port: "page", Timeout: 3}}})
	d.CreateTemplate(model.Template{Name: "batch", Kind: model.KindJob, Spec: model.Spec{Command: testdaemon.Shell("exit 0")}})
	d.CreateTemplate(model.Template{Name: "bad-batch", Kind: model.KindJob, Spec: model.Spec{Command: testdaemon.Shell("echo why >&2; exit 9")}})
	for _, name := range []string{"silent", "broken", "batch", "bad-batch"} {
		d.CreateInstance(name, name, nil)
	}
	wantText(t, d.WaitStatus("silent", model.StatusFailed, "not_ready").Message, "2s", "GET /", "8080", "last error", "refused")
	wantText(t, d.WaitStatus("broken", model.StatusFailed, "not_ready").Message, "3s", "GET /cgi-bin/x", "last error", "503")
	if run := d.waitForEnd("batch"); run.Phase != model.PhaseSucceeded || run.ExitCode == nil || *run.ExitCode != 0 {
		t.Errorf("the successful job: %s: %s", run.Phase, run.Message)
	}
	if run := d.waitForEnd("bad-batch"); run.Phase != model.PhaseFailed || run.ExitCode == nil || *run.ExitCode != 9 {
		t.Errorf("the failing job: %s: %s", run.Phase, run.Message)
	} else {
		wantText(t, run.Message, "exit code 9")
		wantText(t, d.Run("get", "bad-batch"), "Last output:\n  why\n", "berth logs bad-batch")
	}
	for _, name := range []string{"batch", "bad-batch"} {
		inst, err := d.Client.Instances.Get(t.Context(), name)
		if err != nil || inst.Attempts != 1 {
			t.Errorf("%s: %d runs (%v)", name, inst.Attempts, err)
		}
	}
}
