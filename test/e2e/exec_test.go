package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"berth/model"
	"berth/model/process"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/tier"
)

// TestExec checks the exit code and the output of commands in a container, and that no process
// of a command remains.
func TestExec(t *testing.T) {
	tier.MainPath(t)
	t.Parallel()
	d := newDaemon(t)
	d.Up()
	d.Prepare()
	d.CreateInstance("box", "demo", nil)
	run := d.WaitFor("box", "running").Run

	if code, said := d.Inside("box", "echo out; exit 7"); code != 7 || said != "out" {
		t.Errorf("exit code %d, %q", code, said)
	}
	_, err := d.Client.Exec(t.Context(), "box", process.ExecSpec{Command: []string{"/bin/none"}}, process.ExecStreams{})
	if model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("a missing command: %v", err)
	} else {
		wantText(t, err.Error(), "/bin/none", "can't start the command")
	}

	// When the client is killed, berthd kills the client's process in the container, and no
	// other process.
	before := pid(t, run)
	cmd := exec.Command(testdaemon.Binary("berth"), "--socket", d.Socket(), "exec", "box", "--", "/bin/sh", "-c", "sleep 98765; true")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	sleeping := func(want bool) func(context.Context) error {
		return func(context.Context) error {
			if _, list := d.Inside("box", "ps -o args"); strings.Contains(strings.ReplaceAll(list, "ps -o args", ""), "sleep 98765") != want {
				return fmt.Errorf("the container has\n%s", list)
			}
			return nil
		}
	}
	d.Eventually("the process runs", sleeping(true))
	_ = cmd.Process.Signal(syscall.SIGKILL)
	_ = cmd.Wait()
	d.Eventually("the process of the killed client is gone", sleeping(false))
	if pid(t, run) != before {
		t.Error("the container's main process was replaced")
	}

	d.StopInstance("box")
	_, err = d.Client.Exec(t.Context(), "box", process.ExecSpec{Command: []string{"true"}}, process.ExecStreams{})
	if model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("exec into a stopped instance: %v", err)
	}
	wantText(t, err.Error(), "box", "is stopped", "berth start box")
	out, err := d.Berth("exec", "box", "--", "true")
	if code := exitCode(err); code != 5 {
		t.Errorf("berth exec into a stopped instance: exit code %d", code)
	}
	wantText(t, out, "is stopped", "berth start box")
}
