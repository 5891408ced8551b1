package main

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"berth/test/support/need"
	"berth/test/support/tier"
)

// asPid1 makes cmd start as PID 1 of a new PID namespace.
func asPid1(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	need.Root(t)
	cmd.SysProcAttr = &unix.SysProcAttr{Cloneflags: unix.CLONE_NEWPID}
}

func TestInitExitCodes(t *testing.T) {
	for _, test := range []struct {
		args    []string
		code    int
		message string
	}{
		{[]string{"init", "--", "true"}, 0, ""},
		{[]string{"init", "--", "sh", "-c", "exit 7"}, 7, ""},
		{[]string{"init", "--", "sh", "-c", "kill -KILL $$"}, 137, ""},
		{[]string{"init", "--", "sh", "-c", "kill -TERM $$"}, 143, ""},
		{[]string{"init", "--", "sh", "-c", "exec 0</dev/null; test \"$1\" = --", "sh", "--"}, 0, ""},
		{[]string{"init", "--", "no-such-command"}, 127, `can't run "no-such-command"`},
		{[]string{"init", "--", "/no/such/command"}, 127, `can't run "/no/such/command"`},
		{[]string{"init", "--", "/etc/passwd"}, 126, "permission denied"},
		{[]string{"init", "--"}, 2, "usage"},
		{[]string{"init", "true"}, 2, "usage"},
		{[]string{"log", "nonsense"}, 2, "MAXBYTES:FILE"},
		{[]string{"log", "0:/tmp/x"}, 2, "MAXBYTES:FILE"},
		{nil, 2, "usage"},
		{[]string{"version"}, 0, ""},
	} {
		t.Run(strings.Join(test.args, " "), func(t *testing.T) {
			cmd := helper(t, test.args...)
			var stderr bytes.Buffer
			cmd.Stderr = &stderr
			err := cmd.Run()
			if code := cmd.ProcessState.ExitCode(); code != test.code {
				t.Errorf("exit code %d (%v), want %d", code, err, test.code)
			}
			if !strings.Contains(stderr.String(), test.message) {
				t.Errorf("stderr is %q, want %q in it", stderr.String(), test.message)
			}
		})
	}
}

// TestInitPassesSignals checks that PID 1 forwards signals to the command. The kernel drops signals
// to a PID 1 without a handler.
func TestInitPassesSignals(t *testing.T) {
	tier.Gate(t)
	for _, signal := range []unix.Signal{unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGWINCH} {
		t.Run(unix.SignalName(signal), func(t *testing.T) {
			name := strings.TrimPrefix(unix.SignalName(signal), "SIG")
			cmd := helper(t, "init", "--", "bash", "-c", "trap 'exit 42' "+name+"; echo ready; while :; do sleep 0.01; done")
			asPid1(t, cmd)
			wait := startReady(t, cmd)
			if err := cmd.Process.Signal(signal); err != nil {
				t.Fatal(err)
			}
			wait()
			if code := cmd.ProcessState.ExitCode(); code != 42 {
				t.Errorf("exit code %d, want 42 from the signal handler of the command", code)
			}
		})
	}
}

// startReady starts a command and returns after its first line of output.
func startReady(t *testing.T, cmd *exec.Cmd) (wait func()) {
	t.Helper()
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return func() {
		var exit *exec.ExitError
		if err := cmd.Wait(); err != nil && !errors.As(err, &exit) {
			t.Error(err)
		}
	}
}

// TestInitReaps checks that PID 1 reaps processes whose parents have exited.
func TestInitReaps(t *testing.T) {
	tier.Gate(t)
	// The line "ready" arrives after the exit of the orphans, because cat reads until then.
	script := "(for i in 1 2 3 4 5; do (sleep 0.01 &) ; done) | cat; echo ready; exec sleep 600"
	cmd := helper(t, "init", "--", "bash", "-c", script)
	asPid1(t, cmd)
	wait := startReady(t, cmd)
	deadline := time.Now().Add(time.Minute)
	for {
		var all []byte
		for _, task := range glob(t, fmt.Sprintf("/proc/%d/task/*/children", cmd.Process.Pid)) {
			content, _ := os.ReadFile(task)
			all = append(all, content...)
		}
		if len(strings.Fields(string(all))) == 1 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("the children of PID 1 are %q, want only the command", all)
		}
		time.Sleep(5 * time.Millisecond)
	}
	if err := cmd.Process.Signal(unix.SIGTERM); err != nil {
		t.Fatal(err)
	}
	wait()
	if code := cmd.ProcessState.ExitCode(); code != 143 {
		t.Errorf("exit code %d, want 143", code)
	}
}

func glob(t *testing.T, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	return names
}

func TestInitSetsHome(t *testing.T) {
	cmd := helper(t, "init", "--", "sh", "-c", "echo $HOME")
	cmd.Env = []string{asHelper + "=1", "PATH=" + os.Getenv("PATH")}
	output, err := cmd.Output()
	if err != nil || !strings.HasPrefix(string(output), "/") {
		t.Errorf("HOME is %q, %v", output, err)
	}
	cmd = helper(t, "init", "--", "sh", "-c", "echo $HOME")
	cmd.Env = append(cmd.Env, "HOME=/mine")
	if output, err := cmd.Output(); err != nil || string(output) != "/mine\n" {
		t.Errorf("HOME is %q, %v; want the value from the environment", output, err)
	}
}
