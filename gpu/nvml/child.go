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

// child is berthd's handle on a child process that calls NVML, NVIDIA's driver library, which can hang or crash.
// berthd writes requests to the process's stdin, and reads messages from its stdout. The process divides its work on a
// request into steps, such as the calls to one GPU, and announces each step before starting it. After a hang or a
// crash, the latest step therefore identifies the GPU that's to blame.
//
// A child goes through the states started → ready → failed → exited, and may skip ready. A child that's stuck in the
// driver may never exit.
type child struct {
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stderr stderrExcerpt

	ready  chan struct{} // closed when the process has loaded NVML
	failed chan struct{} // closed by kill, after which no more answers will come
	exited chan struct{} // closed when the process has exited

	started   time.Time
	onStepEnd func(step, time.Duration)

	// Driver uses these fields to decide when to replace the child, and whether to blame a failure on the whole driver.
	driverLoad  string      // result of driverLoadID when the child started; a new value means a driver reload
	listed      bool        // whether the child has listed the devices; guarded by Driver.mu
	gpuAnswered atomic.Bool // whether any GPU has completed a step

	mu            sync.Mutex
	failureReason error
	lastID        uint64                     // the latest request's ID
	pending       map[uint64]*pendingRequest // keyed by request ID
}

// pendingRequest is a request that hasn't been answered yet.
type pendingRequest struct {
	answer  chan response
	current currentStep // guarded by child.mu
}

// currentStep is a request's latest step and the time it started.
type currentStep struct {
	step
	started time.Time
}

// stderrDelay is how long an exited child's descendants may keep its stderr open.
const stderrDelay = time.Second

// startChild starts a child process. onStepEnd is called with the duration of each completed step, and onExit with the
// reason that the process exited.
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
	c.cmd.Env = append(os.Environ(), "GOTRACEBACK=none") // keeps crash reports short
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}

	started := make(chan error, 1)
	go c.run(started, onExit)
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start NVML helper: %w", err)
	}
	return c, nil
}

// run starts the process, reads its messages, and waits for it to exit. It stays on one OS thread, because the kernel
// sends Pdeathsig when the thread that forked the process exits.
func (c *child) run(started chan<- error, onExit func(*child, error)) {
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()

	stdout, err := c.start()
	started <- err
	if err != nil {
		return
	}

	// Read every message before reporting the exit, because the last step identifies the GPU that caused a crash.
	decoder := json.NewDecoder(stdout)
	for {
		var r response
		if err := decoder.Decode(&r); err != nil {
			break
		}
		c.handle(r)
	}

	_ = c.cmd.Process.Kill() // the child is useless without its stdout, and may have exited already
	_ = c.cmd.Wait()         // exitError reads the exit status from ProcessState
	onExit(c, c.exitError())
	close(c.exited)
}

// start connects the pipes and starts the process.
func (c *child) start() (stdout io.Reader, err error) {
	stdout, err = c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	c.stdin, err = c.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	return stdout, c.cmd.Start()
}

// exitError says why the process exited. The error wraps errKilled or errCrashed.
func (c *child) exitError() error {
	cause := errCrashed
	status, ok := c.cmd.ProcessState.Sys().(syscall.WaitStatus)
	if ok && status.Signaled() && slices.Contains(killSignals, status.Signal()) {
		cause = errKilled
	}
	return fmt.Errorf("%w (%s)%s", cause, c.cmd.ProcessState, c.stderr.summary())
}

// killSignals are the signals that come from another process or the kernel's OOM killer, rather than from a crash.
var killSignals = []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP}

func (c *child) pid() int { return c.cmd.Process.Pid }

// handle processes a message from the child, which is either a request's next step or its answer.
// Either one completes the previous step.
func (c *child) handle(r response) {
	p, previous := c.advanceRequest(r)
	if p == nil {
		return
	}

	isAnswer := r.Step == nil

	// A GPU has answered once the request finishes or moves on from that GPU. Another step on the same GPU proves
	// nothing, because the child can announce a step again even though the step's first NVML call is hanging.
	leftGPU := previous.GPU != noGPU && (isAnswer || r.Step.GPU != previous.GPU)
	if leftGPU {
		c.gpuAnswered.Store(true)
	}

	c.onStepEnd(previous.step, time.Since(previous.started)) // locks Driver.mu, so c.mu must not be held
	if isAnswer {
		p.answer <- r
	}
}

// advanceRequest records a request's next step, or removes the request if r is its answer. It returns the request and
// its previous step. p is nil if the request is unknown.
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

// stepOf returns the step that a request is currently in.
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

// send writes a request without waiting for the answer.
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

// kill sends SIGKILL, and records why the child can no longer be used. Only the first reason is kept. kill doesn't
// wait, because a process that's stuck in the driver may never exit.
func (c *child) kill(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.failureReason == nil {
		c.failureReason = reason
		close(c.failed)
		_ = c.stdin.Close() // already closed if the process has exited
	}
	_ = c.cmd.Process.Kill() // the process may have exited already
}

// failure returns the reason that the child was killed, or nil if it's still usable.
func (c *child) failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failureReason
}
