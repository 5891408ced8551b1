package pid1

import (
	"bufio"
	"os/exec"
	goruntime "runtime"
	"testing"

	"golang.org/x/sys/unix"
)

func TestWatchedRankGetsItsSignals(t *testing.T) {
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()

	const script = `trap 'echo USR1' USR1; trap 'echo TERM; exit' TERM; echo ready; while :; do :; done`
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
	output, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	lines := bufio.NewScanner(output)
	wantLine := func(want string) {
		t.Helper()
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("got %q, want %q", lines.Text(), want)
		}
	}
	wantLine("ready")

	pid := cmd.Process.Pid
	c := &containerInit{plan: newStopPlan()}
	c.plan.awaitingTerm[pid] = 0
	c.termWatcher.watch(c.plan.awaitingTerm)

	// send sends a signal, and handles the given number of stops that it causes.
	send := func(signal unix.Signal, stops int) {
		t.Helper()
		if err := unix.Kill(pid, signal); err != nil {
			t.Fatal(err)
		}
		for range stops {
			var status unix.WaitStatus
			if _, err := unix.Wait4(pid, &status, 0, nil); err != nil || !status.Stopped() {
				t.Fatalf("after %v: status %#x, error %v", signal, status, err)
			}
			c.recordStop(pid, status)
		}
	}

	// Job control stops a traced process twice: once for the signal, and once for its effect.
	send(unix.SIGSTOP, 2)
	send(unix.SIGCONT, 2)
	send(unix.SIGUSR1, 1)
	wantLine("USR1")
	if len(c.plan.awaitingTerm) == 0 {
		t.Error("another signal counts as SIGTERM")
	}

	send(unix.SIGTERM, 1)
	wantLine("TERM")
	if len(c.plan.awaitingTerm) > 0 {
		t.Error("the rank would get a second SIGTERM")
	}

	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
