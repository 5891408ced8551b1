package nvml

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	goruntime "runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// child is berthd's handle of a child process that calls NVML. berthd writes requests to the stdin of the process, and
// reads messages from its stdout. Before the answer to a request, the process announces each step of its work, such as
// the calls to one GPU. So after a hang or a crash, the latest step names the GPU that is the cause.
//
// A child goes through the states started → ready → failed → exited, and may skip ready. A child that hangs in the
// driver may never exit.
type child struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stderr stderrExcerpt

	ready  chan struct{} // closed when the process has loaded NVML
	failed chan struct{} // closed by kill: no more answers will come
	exited chan struct{} // closed after the exit of the process

	started   time.Time
	onStepEnd func(step, time.Duration)

	// With these fields, Driver decides whether to replace the child, and what a failure of the child means.
	load           string      // identifies the kernel driver that was loaded when the child started
	hasListed      bool        // the child has listed the devices; guarded by Driver.mu
	hasGPUAnswered atomic.Bool // at least one GPU has answered all calls of a step

	mu            sync.Mutex
	failureReason error
	lastID        uint64 // of the latest request
	pending       map[uint64]*pendingRequest
}

// pendingRequest is a request without an answer.
type pendingRequest struct {
	answer  chan response
	current currentStep // guarded by child.mu
}

// currentStep is the latest step of a request.
type currentStep struct {
	step
	began time.Time
}

// stderrDelay is how long descendants of an exited child may keep its stderr open.
const stderrDelay = time.Second

// startChild starts a child. onStepEnd is called with the duration of each step, and onExit with the cause of the exit.
func startChild(command []string, onStepEnd func(step, time.Duration), onExit func(*child, error)) (*child, error) {
	if len(command) == 0 {
		return nil, errors.New("NVML helper command isn't configured")
	}

	c := &child{
		ready:     make(chan struct{}),
		failed:    make(chan struct{}),
		exited:    make(chan struct{}),
		pending:   map[uint64]*pendingRequest{},
		started:   time.Now(),
		onStepEnd: onStepEnd,
	}

	c.cmd = exec.Command(command[0], command[1:]...) // #nosec G204 -- the command is berthd itself
	c.cmd.Stderr = &c.stderr
	c.cmd.WaitDelay = stderrDelay
	c.cmd.Env = append(os.Environ(), "GOTRACEBACK=none") // keeps the report of a crash short
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error, 1)
	go c.run(started, onExit)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start NVML helper: %w", err)
	}
	return c, nil
}

// run starts the process, reads its messages, and waits for its exit. run keeps its OS thread, because
// Pdeathsig is sent when the thread that forked the process ends.
func (c *child) run(started chan<- error, onExit func(*child, error)) {
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()

	stdout, err := c.cmd.StdoutPipe()
	if err == nil {
		c.stdin, err = c.cmd.StdinPipe()
	}
	if err == nil {
		err = c.cmd.Start()
	}

	started <- err
	if err != nil {
		return
	}

	// Read all messages before the exit is reported: the last step message names the GPU that caused a crash.
	for messages := json.NewDecoder(stdout); ; {
		var r response
		if messages.Decode(&r) != nil {
			break
		}
		c.handle(r)
	}

	_ = c.cmd.Process.Kill() // a child without stdout is useless
	_ = c.cmd.Wait()         // error ignored: ProcessState has the exit status
	onExit(c, c.exitError())
	close(c.exited)
}

// exitError says why the process has ended. The error wraps errKilled or errCrashed.
func (c *child) exitError() error {
	cause := errCrashed
	status, ok := c.cmd.ProcessState.Sys().(syscall.WaitStatus)
	if ok && status.Signaled() && slices.Contains(killSignals, status.Signal()) {
		cause = errKilled
	}
	return fmt.Errorf("%w (%s)%s", cause, c.cmd.ProcessState, c.stderr.summary())
}

// killSignals are the signals that come from other processes or from the kernel's OOM killer, and not from a crash.
var killSignals = []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP}

func (c *child) pid() int { return c.cmd.Process.Pid }

// handle processes a message of the child: the next step of a request, or its answer. Both end the previous step.
func (c *child) handle(r response) {
	p, previous := c.advanceRequest(r)
	if p == nil {
		return
	}

	isAnswer := r.Step == nil
	// Another step with the same GPU proves nothing: the child repeats a step even if its first call hangs.
	if previous.GPU != noGPU && (isAnswer || r.Step.GPU != previous.GPU) {
		c.hasGPUAnswered.Store(true)
	}

	c.onStepEnd(previous.step, time.Since(previous.began)) // locks Driver.mu, so c.mu must not be held
	if isAnswer {
		p.answer <- r
	}
}

// advanceRequest stores the next step of a request, or removes an answered request. p is nil for an unknown request.
func (c *child) advanceRequest(r response) (p *pendingRequest, previous currentStep) {
	c.mu.Lock()
	defer c.mu.Unlock()

	p = c.pending[r.ID]
	if p == nil {
		return nil, currentStep{}
	}

	previous = p.current
	if r.Step != nil {
		p.current = currentStep{*r.Step, time.Now()}
	} else {
		delete(c.pending, r.ID)
	}
	return p, previous
}

func (c *child) stepOf(p *pendingRequest) currentStep {
	c.mu.Lock()
	defer c.mu.Unlock()
	return p.current
}

// calledGPU returns the index of the GPU that the child is calling, or noGPU. The child calls one GPU at a time.
func (c *child) calledGPU() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.pending {
		if p.current.GPU != noGPU {
			return p.current.GPU
		}
	}
	return noGPU
}

// send writes a request, and doesn't wait for the answer.
func (c *child) send(method string, args any) (*pendingRequest, error) {
	raw, err := json.Marshal(args)
	if err != nil {
		return nil, err
	}

	p := &pendingRequest{answer: make(chan response, 1), current: currentStep{step{GPU: noGPU}, time.Now()}}
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.failureReason != nil {
		return nil, c.failureReason
	}

	c.lastID++
	c.pending[c.lastID] = p
	if err := json.NewEncoder(c.stdin).Encode(request{ID: c.lastID, Method: method, Args: raw}); err != nil {
		delete(c.pending, c.lastID)
		return nil, fmt.Errorf("write to NVML helper: %w", err)
	}
	return p, nil
}

// kill records the first reason why the child can't be used any more, and sends SIGKILL. kill doesn't wait: a process
// that hangs in the driver may never exit.
func (c *child) kill(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failureReason == nil {
		c.failureReason = reason
		close(c.failed)
		_ = c.stdin.Close() // closed already if the process has exited
	}
	_ = c.cmd.Process.Kill()
}

func (c *child) failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failureReason
}
