package pid1

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	goruntime "runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const asEchoVariable = "BERTH_TEST_ECHO"

// init turns the test binary into a process that, like torchrun, answers requests on a thread other than its main one.
func init() {
	if os.Getenv(asEchoVariable) == "" {
		return
	}

	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			fmt.Println(lines.Text())
		}
		os.Exit(0)
	}()
	select {} // during init, the main thread runs no other goroutine
}

func TestPauserStopsOnlyTheMainThread(t *testing.T) {
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()

	cmd := exec.CommandContext(t.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), asEchoVariable+"=1")
	requests, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	responses := bufio.NewReader(output)
	ask := func() {
		fmt.Fprintln(requests, "ping")
		if _, err := responses.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
	}
	ask()

	pid := cmd.Process.Pid
	var p pauser
	p.pause(startTimes{pid: 0})
	waitForStatus(t, pid, "tracing stop")
	ask()

	// The stop isn't an exit.
	exited := func(pid int, status unix.WaitStatus) { t.Errorf("process %d exited with %#x", pid, status) }
	reap(exited, func(int, unix.WaitStatus) {})

	p.resumeAllBut(startTimes{pid: 0})
	waitForStatus(t, pid, "tracing stop")
	p.resumeAllBut(nil)
	waitForStatus(t, pid, "TracerPid:\t0\n")

	requests.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

// waitForStatus waits until /proc/PID/status contains text.
func waitForStatus(t *testing.T, pid int, text string) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if strings.Contains(string(status), text) {
			return
		}
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("want %q, got %v:\n%s", text, err, status)
		}
	}
}
