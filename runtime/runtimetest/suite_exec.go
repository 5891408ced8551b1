package runtimetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"

	"berth/model/process"
	"berth/runtime"
)

// These are the shell commands that the conformance tests for Exec run. The Fake has no shell, so it looks each one up
// by its text in suitePrograms.
const (
	scriptStreams   = "echo to stdout; echo to stderr >&2; exit 7"
	scriptDirAndEnv = `echo "$(pwd) $MINE"`
	scriptKilled    = "kill -KILL $$"
	scriptForever   = "sleep 600 & echo started; sleep 600; echo never"
	scriptTerminal  = `stty -echo; stty size; until [ "$(stty size)" = "50 120" ]; ` +
		`do sleep 0.02; done; echo resized; echo same >&2; read -r line; echo "read $line"`

	largeOutput = 4 << 20 // in bytes
	noDir       = "/no/such/directory"
)

// resized is the terminal size that scriptTerminal waits for.
var resized = process.TerminalSize{Columns: 120, Rows: 50}

func script(text string) process.ExecSpec {
	return process.ExecSpec{Command: []string{"sh", "-c", text}}
}

// runForExec starts a container to run commands in. Its main process just keeps running.
func (s *suite) runForExec(t *testing.T) (id string) {
	t.Helper()
	spec := s.spec(t, "count")
	s.mustRun(t, spec)
	return spec.ID
}

func (s *suite) mustExec(
	t *testing.T, id string, spec process.ExecSpec, stdin io.Reader,
) (code int, stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	var outBuf, errBuf bytes.Buffer
	code, err := s.Runtime.Exec(ctx, id, spec, process.ExecStreams{Stdin: stdin, Stdout: &outBuf, Stderr: &errBuf})
	if err != nil {
		t.Fatalf("Exec of %q: %v", spec.Command, err)
	}
	return code, outBuf.String(), errBuf.String()
}

func (s *suite) exec(t *testing.T) {
	id := s.runForExec(t)
	code, stdout, stderr := s.mustExec(t, id, script(scriptStreams), nil)
	if code != 7 || stdout != "to stdout\n" || stderr != "to stderr\n" {
		t.Errorf("code %d, stdout %q, stderr %q", code, stdout, stderr)
	}

	withDirAndEnv := script(scriptDirAndEnv)
	withDirAndEnv.Env = []process.EnvVar{{Name: "MINE", Value: "a=b c"}}
	withDirAndEnv.Dir = "/etc"
	if code, stdout, _ := s.mustExec(t, id, withDirAndEnv, nil); code != 0 || stdout != "/etc a=b c\n" {
		t.Errorf("code %d, stdout %q; want the directory and the variable of the spec", code, stdout)
	}

	if code, _, _ := s.mustExec(t, id, script(scriptKilled), nil); code != exitKilled {
		t.Errorf("the code of a killed command is %d", code)
	}
}

func (s *suite) execInput(t *testing.T) {
	id := s.runForExec(t)
	cat := process.ExecSpec{Command: []string{"cat"}}
	if code, stdout, _ := s.mustExec(t, id, cat, nil); code != 0 || stdout != "" {
		t.Errorf("without input: code %d, stdout %q", code, stdout)
	}

	for _, input := range []string{"", "a line\n", "no end of line", strings.Repeat("0123456789abcdef", 64<<10)} {
		if code, stdout, _ := s.mustExec(t, id, cat, strings.NewReader(input)); code != 0 || stdout != input {
			t.Errorf("for %d bytes of input the output has %d bytes, code %d", len(input), len(stdout), code)
		}
	}

	broken := io.MultiReader(strings.NewReader("half"), failingReader{})
	_, err := s.Runtime.Exec(t.Context(), id, cat, process.ExecStreams{Stdin: broken})
	wantError(t, "Exec with input that breaks off", err, errBroken)
}

var errBroken = errors.New("broken off")

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, errBroken }

// execLarge checks that Exec delivers all of a large output, and that it fails if the writer does.
func (s *suite) execLarge(t *testing.T) {
	id := s.runForExec(t)
	spec := process.ExecSpec{Command: []string{"head", "-c", strconv.Itoa(largeOutput), "/dev/zero"}}
	code, stdout, _ := s.mustExec(t, id, spec, nil)
	if code != 0 || len(stdout) != largeOutput {
		t.Errorf("code %d, %d bytes of output, want %d", code, len(stdout), largeOutput)
	}

	_, err := s.Runtime.Exec(t.Context(), id, spec, process.ExecStreams{Stdout: failingWriter{}})
	wantError(t, "Exec with a writer that fails", err, errBroken)
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errBroken }

// screen collects the output of a terminal. It's safe to read while the command is running.
type screen struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (s *screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(p)
}

func (s *screen) contains(text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Contains(s.text.String(), text)
}

// execTerminal checks that a command in a terminal sees its initial size and a resize, that stderr goes to the
// terminal, and that the command receives typed input.
func (s *suite) execTerminal(t *testing.T) {
	id := s.runForExec(t)
	spec := script(scriptTerminal)
	spec.Terminal = true
	spec.Size = process.TerminalSize{Columns: 100, Rows: 40}

	var shown screen
	stdin, keyboard := io.Pipe()
	defer func() { _ = keyboard.Close() }()

	sizes := make(chan process.TerminalSize)
	ended := make(chan error, 1)
	go func() {
		streams := process.ExecStreams{Stdin: stdin, Stdout: &shown, Resize: sizes}
		code, err := s.Runtime.Exec(t.Context(), id, spec, streams)
		if err == nil && code != 0 {
			err = errors.New("code " + strconv.Itoa(code))
		}
		ended <- err
	}()

	Eventually(t, "the first size is shown", func() bool { return shown.contains("40 100\r\n") })

	sizes <- resized
	Eventually(t, "the new size is seen, and stderr shown", func() bool {
		return shown.contains("resized\r\nsame\r\n")
	})

	if _, err := keyboard.Write([]byte("typed\n")); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil || !shown.contains("read typed\r\n") {
		t.Errorf("Exec ended with %v after the output %q", err, shown.text.String())
	}
}

// execGivesUp checks that the process is killed when the caller's context is canceled.
func (s *suite) execGivesUp(t *testing.T) {
	id := s.runForExec(t)
	for _, terminal := range []bool{false, true} {
		ctx, cancel := context.WithCancelCause(t.Context())
		spec := script(scriptForever)
		spec.Terminal = terminal

		var shown screen
		ended := make(chan error, 1)
		go func() {
			_, err := s.Runtime.Exec(ctx, id, spec, process.ExecStreams{Stdout: &shown})
			ended <- err
		}()

		Eventually(t, "it has started", func() bool { return shown.contains("started") })
		cancel(errBroken)
		wantError(t, "Exec", <-ended, errBroken)
	}

	if c := s.mustInspect(t, id); c.State != runtime.StateRunning {
		t.Errorf("the container is %s", c.State)
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.Runtime.Exec(canceled, id, script(scriptStreams), process.ExecStreams{})
	wantError(t, "Exec with a cancelled context", err, context.Canceled)
}

func (s *suite) execRefused(t *testing.T) {
	_, err := s.Runtime.Exec(t.Context(), "nobody", script(scriptStreams), process.ExecStreams{})
	wantError(t, "Exec in no container", err, runtime.ErrNotFound)

	spec := s.spec(t, "count")
	s.mustCreate(t, spec)
	_, err = s.Runtime.Exec(t.Context(), spec.ID, script(scriptStreams), process.ExecStreams{})
	wantError(t, "Exec in a created container", err, runtime.ErrNotRunning)

	if _, err := s.Runtime.Start(t.Context(), spec.ID); err != nil {
		t.Fatal(err)
	}

	for _, args := range [][]string{nil, {"no-such-command"}, {"/no/such/command"}} {
		_, err := s.Runtime.Exec(t.Context(), spec.ID, process.ExecSpec{Command: args}, process.ExecStreams{})
		wantError(t, "Exec of "+strings.Join(args, " "), err, runtime.ErrInvalid)
		if len(args) > 0 && (err == nil || !strings.Contains(err.Error(), args[0])) {
			t.Errorf("the error is %v, want the command in it", err)
		}
	}

	inMissingDir := script(scriptStreams)
	inMissingDir.Dir = noDir
	_, err = s.Runtime.Exec(t.Context(), spec.ID, inMissingDir, process.ExecStreams{})
	wantError(t, "Exec in no directory", err, runtime.ErrInvalid)

	if err := s.Runtime.Kill(t.Context(), spec.ID); err != nil {
		t.Fatal(err)
	}
	s.mustWait(t, spec.ID)
	_, err = s.Runtime.Exec(t.Context(), spec.ID, script(scriptStreams), process.ExecStreams{})
	wantError(t, "Exec in an ended container", err, runtime.ErrNotRunning)
}

// execKilled checks what Exec returns if the container is killed while the command is running.
func (s *suite) execKilled(t *testing.T) {
	id := s.runForExec(t)

	type result struct {
		code int
		err  error
	}
	var shown screen
	ended := make(chan result, 1)
	go func() {
		code, err := s.Runtime.Exec(t.Context(), id, script(scriptForever), process.ExecStreams{Stdout: &shown})
		ended <- result{code, err}
	}()

	Eventually(t, "it has started", func() bool { return shown.contains("started") })
	if err := s.Runtime.Kill(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	if got := <-ended; got.err != nil || got.code != exitKilled {
		t.Errorf("Exec returned code %d, %v; want the code of a killed process", got.code, got.err)
	}
}
