package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/runtime/crilog"
	"berth/runtime/logwriter"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/images"
)

func (d *daemon) importImage(name string) {
	d.T.Helper()
	archive, err := images.Archive(name)
	if err != nil {
		d.T.Fatal(err)
	}
	if _, err := d.Client.ImportImage(d.T.Context(), bytes.NewReader(archive), client.ImportOptions{}, nil); err != nil {
		d.T.Fatal(err)
	}
}

// submitSmall submits a job with an image and returns the job.
func (d *daemon) submitSmall(name, image string, more ...string) *model.Instance {
	d.T.Helper()
	args := []string{"run", "-d", name, "--var", "image=" + image, "--cpus", "0.2", "--memory", "64MiB", "--storage", "64MiB"}
	d.Run(append(args, more...)...)
	job := testdaemon.RunJSON[model.Instance](d.Daemon, "get", name)
	return &job
}

// checkSaved checks that a job has saved its work and then has run no other command.
func (d *daemon) checkSaved(job *model.Instance) {
	d.T.Helper()
	d.waitForOutput(job.Run, "saved")
	equal(d.T, "the output of "+job.Name, d.Run("logs", job.Name, "--run", job.Run), "working\nsaving\nsaved\n")
}

// TestWorkIsSaved checks that a program can save its work before a run ends, although a shell has
// started the program.
func TestWorkIsSaved(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	systemctl := filepath.Join(d.Dir, "systemctl") // a fake: at the end of the test, it reports a shutdown of the host
	if err := os.WriteFile(systemctl, []byte("#!/bin/sh\necho running\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	d.Up("PATH=" + d.Dir + ":" + os.Getenv("PATH"))
	d.importImage(images.NoHome)
	const line = "save; echo next"

	cancelled := d.submitSmall("cancelled", images.NoHome, "--", line)
	d.waitForOutput(cancelled.Run, "working")
	limited := d.submitSmall("limited", images.NoHome, "--max-duration", "4s", "--", line)
	entered := make(chan testdaemon.Result)
	go func() {
		entered <- d.RunWithInput("", "exec", "cancelled", "--", "sh", "-c", "touch /tmp/entered; "+line)
	}()
	d.Eventually("the second program works", func(context.Context) error {
		if code, said := d.Inside("cancelled", "ls /tmp/entered"); code != 0 {
			return fmt.Errorf("%s", said)
		}
		return nil
	})
	d.Run("stop", "cancelled", "--wait")
	d.checkSaved(cancelled)
	equal(t, "the exit code of the cancelled job", *testdaemon.RunJSON[model.Run](d.Daemon, "get", cancelled.Run).ExitCode, 5)
	r := <-entered
	equal(t, "the output of berth exec", r.Stdout, "working\nsaving\nsaved\n")
	wantText(t, r.Stderr, "requested by root")
	d.checkSaved(limited)

	preempted := d.submitSmall("preempted", images.NoHome, "--gpus", "8", "--preemptible", "--", line)
	d.waitForOutput(preempted.Run, "working")
	d.submitSmall("urgent", images.NoHome, "--gpus", "1", "--priority", "10", "--", "true")
	d.checkSaved(preempted)
	drained := d.submitSmall("drained", images.NoHome, "--", line)
	d.waitForOutput(drained.Run, "working")
	node := testdaemon.RunJSON[[]model.Node](d.Daemon, "admin", "node", "ls")[0].Name
	d.Run("admin", "node", "drain", node, "--now", "--wait")
	d.checkSaved(drained)
	d.Run("admin", "node", "undrain", node)

	last := d.submitSmall("last", images.NoHome, "--", line)
	d.waitForOutput(last.Run, "working")
	if err := os.WriteFile(systemctl, []byte("#!/bin/sh\necho stopping\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	d.Signal(syscall.SIGTERM)
	log, err := crilog.ReadFile(filepath.Join(d.Data(), "logs", last.Run+".log"))
	if err != nil || string(log) != "working\nsaving\nsaved\n" {
		t.Errorf("after the shutdown of the host, the log is %q, %v", log, err)
	}
}

// TestShutdownGraceLimit checks that berthd asks systemd for more time while the host shuts down, and kills a job at the
// operator's limit.
func TestShutdownGraceLimit(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	if err := os.WriteFile(filepath.Join(d.Dir, "systemctl"), []byte("#!/bin/sh\necho stopping\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	manager := newSystemd(t, d.Dir)
	d.Up("PATH="+d.Dir+":"+os.Getenv("PATH"), manager.env(), "BERTH_MAX_SHUTDOWN_GRACE=2s")
	d.importImage(images.NoHome)
	const script = "trap 'sleep 60; echo saved; exit' TERM; echo working; while :; do sleep 1; done"
	job := d.submitSmall("slow", images.NoHome, "--stop-grace", "10m", "--", script)
	d.waitForOutput(job.Run, "working")

	d.Signal(syscall.SIGTERM)

	path := filepath.Join(d.Data(), "logs", job.Run+".log")
	logwriter.NoteKilledWriter(path) // adds a note if the log is still open, because the job wasn't killed
	if log, err := crilog.ReadFile(path); err != nil || strings.Contains(string(log), "saved") || strings.Contains(string(log), "berth:") {
		t.Fatalf("the job wasn't killed at the limit: its log is %q, %v", log, err)
	}
	manager.hears("EXTEND_TIMEOUT_USEC=")
}

// TestStopSignals checks that a program and an init of an image get the signal that the image names.
func TestStopSignals(t *testing.T) {
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.CreateTemplate(model.Template{Name: "own", Spec: model.Spec{Image: images.OwnInit}})
	d.CreateTemplate(model.Template{Name: "signal", Spec: model.Spec{Image: images.StopSignal}})
	for template, want := range map[string][2]string{"own": {"init runs", "init stops"}, "signal": {"working", "signal 37"}} {
		d.importImage(map[string]string{"own": images.OwnInit, "signal": images.StopSignal}[template])
		run := d.CreateInstance(template, template, nil).Run
		d.waitForOutput(run, want[0])
		d.StopInstance(template)
		equal(t, "the output of "+template, d.Run("logs", template), strings.Join(want[:], "\n")+"\n")
	}
}
