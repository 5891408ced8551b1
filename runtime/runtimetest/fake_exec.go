package runtimetest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"berth/model/process"
	"berth/runtime"
)

// ExecCall holds the arguments that Exec passes to a Program. The streams are never nil.
type ExecCall struct {
	ID             string
	Spec           process.ExecSpec
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Resize         <-chan process.TerminalSize // nil without a terminal
}

// Program implements a command in a fake container. If the command is killed, ctx is canceled and
// the returned code is ignored.
type Program func(ctx context.Context, call ExecCall) (code int)

// errNoCommand means that the command doesn't exist in the image.
var errNoCommand = errors.New("executable file not found in $PATH")

// OnExec registers program as the implementation of command in all containers. By default, containers have only the
// commands that the conformance suite runs.
func (f *Fake) OnExec(command string, program Program) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.programs[command] = program
}

// Exec implements runtime.Executor. The command is killed if its container exits.
func (f *Fake) Exec(ctx context.Context, id string, spec process.ExecSpec, streams process.ExecStreams) (int, error) {
	if err := f.enter(ctx, "Exec"); err != nil {
		return 0, err
	}

	if err := f.waitUntilThawed(ctx, id); err != nil {
		return 0, fmt.Errorf("exec in container %s: %w", id, err)
	}

	program, ended, err := f.program(id, spec)
	if err != nil {
		return 0, fmt.Errorf("exec in container %s: %w", id, err)
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	call, closeOutput := newCall(id, spec, streams, cancel)
	defer closeOutput()

	exitCode := make(chan int, 1)
	go func() { exitCode <- program(ctx, call) }()

	select {
	case code := <-exitCode:
		if err := context.Cause(ctx); err != nil {
			return 0, fmt.Errorf("exec in container %s: %w", id, err)
		}
		return code, nil
	case <-ended:
		return exitKilled, nil
	case <-ctx.Done():
		return 0, fmt.Errorf("exec in container %s: %w", id, context.Cause(ctx))
	}
}

// waitUntilThawed waits until a frozen container is thawed or exits.
func (f *Fake) waitUntilThawed(ctx context.Context, id string) error {
	f.mu.Lock()
	c := f.containers[id]
	if c == nil || c.thawed == nil {
		f.mu.Unlock()
		return nil
	}
	thawed := c.thawed
	ended := c.ended
	f.mu.Unlock()

	select {
	case <-thawed:
		return nil
	case <-ended:
		return runtime.ErrNotRunning
	case <-time.After(runtime.MaxFreezeWait):
		return runtime.ErrFrozen
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// program looks up the Program that implements spec. The ended channel is closed when the container exits.
func (f *Fake) program(id string, spec process.ExecSpec) (program Program, ended <-chan struct{}, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.containers[id]
	switch {
	case len(spec.Command) == 0:
		return nil, nil, fmt.Errorf("%w: no command specified", runtime.ErrInvalid)
	case c == nil:
		return nil, nil, runtime.ErrNotFound
	case c.State != runtime.StateRunning:
		return nil, nil, runtime.ErrNotRunning
	}

	program = f.programs[spec.Command[0]]
	if program == nil {
		program = suitePrograms[strings.Join(spec.Command, " ")]
	}
	if program == nil {
		return nil, nil, fmt.Errorf("%w: can't run command: %q: %w", runtime.ErrInvalid, spec.Command[0], errNoCommand)
	}
	if spec.Dir == noDir {
		return nil, nil, fmt.Errorf("%w: directory %s not found", runtime.ErrInvalid, spec.Dir)
	}
	return program, c.ended, nil
}

// newCall builds the ExecCall for a command. The call's streams wrap the given ones, and call fail on an I/O error.
// Once closeOutput has returned, the command can no longer write to stdout or stderr.
func newCall(
	id string, spec process.ExecSpec, streams process.ExecStreams, fail func(error),
) (call ExecCall, closeOutput func()) {
	call = ExecCall{ID: id, Spec: spec, Stdin: streams.Stdin, Resize: streams.Resize}
	if call.Stdin == nil {
		call.Stdin = strings.NewReader("")
	}
	call.Stdin = &input{Reader: call.Stdin, fail: fail}

	stdout := &output{w: streams.Stdout, fail: fail}
	stderr := &output{w: streams.Stderr, fail: fail}
	call.Stdout = stdout
	call.Stderr = stderr
	if spec.Terminal {
		call.Stderr = stdout
	}

	return call, func() {
		stdout.close()
		stderr.close()
	}
}

// input is a reader that calls fail after a read error.
type input struct {
	io.Reader
	fail func(error)
}

func (i *input) Read(p []byte) (int, error) {
	n, err := i.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		i.fail(err)
	}
	return n, err
}

// output is a writer that forwards the output of a command until close is called.
type output struct {
	fail   func(error)
	mu     sync.Mutex
	w      io.Writer
	closed bool
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.closed {
		return 0, io.ErrClosedPipe
	}
	if o.w == nil {
		return len(p), nil
	}

	n, err := o.w.Write(p)
	if err != nil {
		o.fail(err)
	}
	return n, err
}

func (o *output) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
}

// suitePrograms maps each command line that the conformance suite runs (see suite_exec.go) to a Program that has the
// same effect as the real command.
var suitePrograms = map[string]Program{
	"cat": func(_ context.Context, call ExecCall) int {
		_, _ = io.Copy(call.Stdout, call.Stdin) // the streams report their own errors
		return 0
	},
	"sh -c " + scriptStreams: func(_ context.Context, call ExecCall) int {
		fmt.Fprintln(call.Stdout, "to stdout")
		fmt.Fprintln(call.Stderr, "to stderr")
		return 7
	},
	"sh -c " + scriptDirAndEnv: func(_ context.Context, call ExecCall) int {
		fmt.Fprintf(call.Stdout, "%s %s\n", call.Spec.Dir, call.Spec.Env[0].Value)
		return 0
	},
	"sh -c " + scriptKilled: func(context.Context, ExecCall) int { return exitKilled },
	"sh -c " + scriptForever: func(ctx context.Context, call ExecCall) int {
		fmt.Fprintln(call.Stdout, "started")
		<-ctx.Done()
		return 0
	},
	"sh -c " + scriptTerminal: func(ctx context.Context, call ExecCall) int {
		size := call.Spec.Size
		for size != resized {
			fmt.Fprintf(call.Stdout, "%d %d\r\n", size.Rows, size.Columns)
			select {
			case size = <-call.Resize:
			case <-ctx.Done():
				return 0
			}
		}

		fmt.Fprint(call.Stdout, "resized\r\n")
		fmt.Fprint(call.Stderr, "same\r\n")
		line, _ := bufio.NewReader(call.Stdin).ReadString('\n') // the stream reports its own errors
		fmt.Fprintf(call.Stdout, "read %s\r\n", strings.TrimSpace(line))
		return 0
	},
	"head -c " + strconv.Itoa(largeOutput) + " /dev/zero": func(_ context.Context, call ExecCall) int {
		buffer := make([]byte, 64<<10)
		for left := largeOutput; left > 0; left -= len(buffer) {
			if _, err := call.Stdout.Write(buffer); err != nil {
				return 1
			}
		}
		return 0
	},
}
