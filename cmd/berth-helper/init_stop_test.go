package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/test/support/need"
	"berth/test/support/tier"

	"golang.org/x/sys/unix"
)

// asWorkload is an environment variable. If asWorkload is set, the test binary is a program that
// saves its work on SIGTERM.
const asWorkload = "BERTH_TEST_AS_WORKLOAD"

// saveOnTerm waits for SIGTERM, and then needs 100 ms to save its work. A second signal interrupts that.
func saveOnTerm() int {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, unix.SIGTERM)
	fmt.Println("ready")
	<-signals
	fmt.Println("saving")
	select {
	case <-signals:
		fmt.Println("interrupted")
		return 1
	case <-time.After(100 * time.Millisecond):
	}
	fmt.Println("saved")
	return 5
}

// startContainer runs a command below init in its own PID namespace. stop sends a signal to init
// after the line "ready", and returns the exit code and the output of the command.
func startContainer(t *testing.T, args ...string) (stop func(unix.Signal) (int, string)) {
	t.Helper()
	need.Root(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "unshare", append([]string{"--pid", "--fork", "--kill-child", "--mount-proc", os.Args[0], "init"}, args...)...)
	cmd.Env = append(os.Environ(), asHelper+"=1", asWorkload+"=1", "SAVE="+os.Args[0])
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	output, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	cmd.Stdout = output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return func(s unix.Signal) (int, string) {
		waitForLine(t, output.Name(), "ready")
		children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", cmd.Process.Pid))
		pid, err := strconv.Atoi(strings.TrimSpace(string(children)))
		if err != nil {
			t.Fatal(err)
		}
		if err := unix.Kill(pid, s); err != nil {
			t.Fatal(err)
		}
		_ = cmd.Wait()
		said, _ := os.ReadFile(output.Name())
		return cmd.ProcessState.ExitCode(), strings.ReplaceAll(strings.TrimSpace(string(said)), "\n", " ")
	}
}

func waitForLine(t *testing.T, name, line string) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(5 * time.Millisecond) {
		if text, _ := os.ReadFile(name); strings.Contains(string(text), line+"\n") {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("the command doesn't write %q", line)
		}
	}
}

// TestStopReachesTheProgram checks for commands of many forms that the program can save its work, and that
// the shell doesn't run further commands.
func TestStopReachesTheProgram(t *testing.T) {
	tier.Gate(t)
	for _, test := range []struct {
		shell, line string
		code        int
		output      string
	}{
		{"sh", `exec "$SAVE"`, 5, "ready saving saved"},
		{"sh", `"$SAVE"; echo next`, 5, "ready saving saved"},
		{"bash", `"$SAVE" | (read line; echo $line; sleep 0.3; cat); echo next`, 5, "ready saving saved"},
		{"sh", `"$SAVE" & sleep 1000`, 5, "ready saving saved"},
		{"sh", `(setsid "$SAVE" &); sleep 1000`, 5, "ready saving saved"},
		{"sh", `trap 'echo trap; exit 3' TERM; "$SAVE"`, 3, "ready saving saved trap"},
		{"bash", `trap 'kill $child; wait $child; exit 3' TERM; "$SAVE" & child=$!; wait`, 3, "ready saving saved"},
		{"sh", `trap 'echo trap; exit 3' TERM; sh -c 'echo ready; exec sleep 1000'`, 3, "ready trap"},
		{"sh", `echo ready; sleep 1000; echo next`, 143, "ready"},
	} {
		t.Run(test.line, func(t *testing.T) {
			t.Parallel()
			code, output := startContainer(t, "--", test.shell, "-c", test.line)(unix.SIGTERM)
			if code != test.code || output != test.output {
				t.Errorf("exit code %d, output %q; want %d, %q", code, output, test.code, test.output)
			}
		})
	}
}

// TestStopSignal checks that the command gets the stop signal of its image.
func TestStopSignal(t *testing.T) {
	tier.Gate(t)
	code, output := startContainer(t, "--stop-signal", strconv.Itoa(int(unix.SIGQUIT)), "--",
		"bash", "-c", "trap 'echo quit; exit 3' QUIT; sh -c 'echo ready; exec sleep 1000'")(unix.SIGTERM)
	if code != 3 || output != "ready quit" {
		t.Errorf("exit code %d, output %q", code, output)
	}
}

// TestLeftoversGetTerm checks that the other processes of a container can save their work when the
// command ends by itself. The signal ends the command only.
func TestLeftoversGetTerm(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	code, output := startContainer(t, "--", "bash", "-c", `"$SAVE" & trap 'exit 7' USR1; wait`)(unix.SIGUSR1)
	if code != 7 || output != "ready saving saved" {
		t.Errorf("exit code %d, output %q", code, output)
	}
}
