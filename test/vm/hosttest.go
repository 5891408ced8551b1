package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

// hostTest is the state that the steps for one host share. Most steps use a long-running instance named box.
type hostTest struct {
	*machine
	deb   string // path of the Debian package under test
	pid   string // ID of the first process in box's container
	acked int    // number of templates whose creation was acknowledged before the power cut
}

func (h *hostTest) isHung(context.Context) bool { return h.hung.Load() }

// printDiagnostics prints the status and the logs that an operator would read first.
func (h *hostTest) printDiagnostics(ctx context.Context) {
	if h.client == nil {
		return
	}
	out, _ := h.sh(ctx, "systemctl --no-pager status berthd berthd.socket berth-guard 2>&1 | tail -n 40; "+
		"journalctl --no-pager -u berthd -u berth-guard -n 60 2>&1; berth events 2>&1 | tail -n 30 || true")
	fmt.Fprintln(os.Stderr, out)
}

// instanceField returns a top-level field of an instance's JSON, formatted as text.
func (h *hostTest) instanceField(ctx context.Context, name, field string) (string, error) {
	out, err := h.sh(ctx, "berth get %s -o json", name)
	if err != nil {
		return "", err
	}

	var fields map[string]any
	if err := json.Unmarshal([]byte(out), &fields); err != nil {
		return "", fmt.Errorf("berth get: %w\n%s", err, out)
	}
	return fmt.Sprint(fields[field]), nil
}

// waitForNewRun waits until an instance is running with a run other than oldRun. Its status alone isn't enough, because
// a daemon that has just started may still report the run from before the boot.
func (h *hostTest) waitForNewRun(ctx context.Context, name, oldRun string) error {
	const script = `case $(berth get %s -o json) in
	*'"run": "%s"'*) ;;
	*'"status": "RUNNING"'*) echo has a new run ;;
esac`
	return h.eventually(ctx, 2*time.Minute, "has a new run", script, name, oldRun)
}

// containerPID returns the ID of the first process in an instance's container.
func (h *hostTest) containerPID(ctx context.Context, name string) (string, error) {
	run, err := h.instanceField(ctx, name, "run")
	if err != nil {
		return "", err
	}

	// ctr prints a line for each container, with its ID and its PID. A container has the same ID as its run.
	const listTasks = "/usr/lib*/berth/ctr -a /var/lib/berth/containerd/containerd.sock -n berth task ls"
	return h.sh(ctx, listTasks+" | awk -v run=%s '$1 == run { print $2 }'", run)
}

// checkSameContainer checks that the instance box is running in the same container as before.
func (h *hostTest) checkSameContainer(ctx context.Context) error {
	if err := h.eventually(ctx, time.Minute, `"status": "RUNNING"`, "berth get box -o json"); err != nil {
		return err
	}

	pid, err := h.containerPID(ctx, "box")
	if err != nil {
		return err
	}
	if pid != h.pid || pid == "" {
		return fmt.Errorf("the first process of the container is %q now, and was %q before", pid, h.pid)
	}
	return nil
}

// demoImage writes an archive of the image that the instances run, and returns its path.
func demoImage(ctx context.Context, dir string) (string, error) {
	archive := filepath.Join(dir, "demo.tar")
	cmd := exec.CommandContext(ctx, "go", "run", "./test/tools/demo-image", "-o", archive, "-name", "demo:latest")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("create the image: %w: %s", err, out)
	}
	return archive, nil
}
