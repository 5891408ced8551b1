package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// BerthCommand returns a berth command that connects to the daemon.
func (d *Daemon) BerthCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, Binary("berth"), args...)
	// berth scopes job names to the repository that it's run in, so run it outside berth's own source tree.
	cmd.Dir = d.Dir
	cmd.Env = append(os.Environ(), "BERTH_SOCKET="+d.Socket(), "XDG_STATE_HOME="+filepath.Join(d.Dir, "state"))
	return cmd
}

// Result is the output and the exit code of a berth command.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// RunWithInput runs berth with the given standard input. A nonzero exit code doesn't fail the test, but a command that
// can't start or that times out does.
func (d *Daemon) RunWithInput(stdin string, args ...string) Result {
	d.T.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), Patience)
	defer cancel()

	cmd := d.BerthCommand(ctx, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		d.T.Fatal(err)
	}
	if ctx.Err() != nil {
		d.T.Fatalf("berth %q: %v\n%s%s", args, ctx.Err(), stdout.String(), stderr.String())
	}

	r := Result{Code: cmd.ProcessState.ExitCode(), Stdout: stdout.String(), Stderr: stderr.String()}
	if r.Code != 0 {
		d.failed.add(args, r)
	}
	return r
}

// failedCommands records the latest failed berth commands and their stderr. A test may fail on a later symptom and
// never print the cause.
type failedCommands struct {
	mu    sync.Mutex
	lines []string
}

func (f *failedCommands) add(args []string, r Result) {
	const kept = 5
	f.mu.Lock()
	defer f.mu.Unlock()

	line := fmt.Sprintf("berth %.200q: exit code %d: %.600s", args, r.Code, strings.TrimSpace(r.Stderr))
	f.lines = append(f.lines, line)
	if len(f.lines) > kept {
		f.lines = f.lines[1:]
	}
}

func (f *failedCommands) String() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return strings.Join(f.lines, "\n")
}

// Run runs a berth command and returns the output. The test fails if the command fails.
func (d *Daemon) Run(args ...string) string {
	d.T.Helper()
	r := d.RunWithInput("", args...)
	if r.Code != 0 {
		d.T.Fatalf("berth %q: exit code %d\n%s%s", args, r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

// RunJSON runs a berth command and decodes the JSON output.
func RunJSON[T any](d *Daemon, args ...string) T {
	d.T.Helper()
	out := d.Run(append(args, "-o", "json")...)

	var v T
	if err := json.Unmarshal([]byte(out), &v); err != nil {
		d.T.Fatalf("berth %q: %v", args, err)
	}
	return v
}
