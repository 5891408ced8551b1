package nvml

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"berth/gpu"
	"berth/gpu/nvml/faults"
	"berth/internal/words"
)

// Driver calls NVML, NVIDIA's driver library, in a child process, because the library can hang or crash. This file
// sends requests to that child and detects hangs. There are three layers: call limits concurrency and honors the
// caller's context, request picks a child and retries, and exchange talks to one particular child.

// call sends a request to the NVML child process, and decodes the answer into reply. slot is a semaphore that admits
// one request at a time. If ctx is done first, call returns, but the slot stays taken until the request finishes.
func (d *Driver) call(ctx context.Context, slot chan struct{}, method string, args, reply any) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	select {
	case slot <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	case <-d.closed:
		return errClosed
	}

	if err := d.registerCall(); err != nil {
		<-slot
		return err
	}

	type outcome struct {
		result json.RawMessage
		err    error
	}

	answered := make(chan outcome, 1)
	go func() {
		defer d.calls.Done()
		_, result, err := d.request(method, args)
		<-slot
		answered <- outcome{result, err}
	}()

	select {
	case o := <-answered:
		if o.err != nil {
			return o.err
		}
		return json.Unmarshal(o.result, reply)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// registerCall adds a call to d.calls, or returns errClosed if the Driver is closed.
func (d *Driver) registerCall() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isClosed() {
		return errClosed
	}
	d.calls.Add(1)
	return nil
}

// errReplaced is the reason that replaceChild gives for killing a child. A request that fails with it is resent to the
// next child.
var errReplaced = errors.New("NVML helper process was replaced")

// request sends one request to the child, starting a child if none is running. If the child hangs or crashes while
// calling a GPU, failChild replaces it with one that skips that GPU, and request tries again. Along with the result, it
// returns the child that it tried last, or nil if none was available.
func (d *Driver) request(method string, args any) (*child, json.RawMessage, error) {
	for {
		c, err := d.currentChild()
		if err != nil {
			return nil, nil, err
		}

		var result json.RawMessage
		select {
		case <-c.ready:
			result, err = d.exchange(c, method, args)
		case <-c.failed:
			err = c.failure()
		}

		if errors.Is(err, errReplaced) {
			continue
		}
		if err == nil || errors.Is(err, errClosed) {
			return c, result, err
		}
		if c.failure() == nil {
			// The child is still fine, so the error came from NVML.
			return c, result, err
		}
		return c, nil, fmt.Errorf("%w: %w", gpu.ErrUnresponsive, err)
	}
}

// exchange sends a request to a child and returns the answer.
func (d *Driver) exchange(c *child, method string, args any) (json.RawMessage, error) {
	p, err := c.send(method, args)
	if err != nil {
		// The child has probably exited. Wait briefly for its exit status, which explains more than err does.
		select {
		case <-c.failed:
		case <-time.After(d.cfg.CallTimeout):
			d.failChild(c, err, noGPU)
		}
		return nil, c.failure()
	}
	return d.awaitAnswer(c, method, p)
}

// awaitAnswer waits for the answer to a request. The child reports each step of its work, such as the calls to one GPU.
// The timeout applies to each step rather than to the whole request, so it doesn't have to grow with the GPU count.
func (d *Driver) awaitAnswer(c *child, method string, p *pendingRequest) (json.RawMessage, error) {
	for {
		current := c.stepOf(p)
		limit := d.stepTimeout(method, current.step)
		if time.Since(current.started) >= limit {
			d.failChild(c, fmt.Errorf("%w to %q within %s", errNoAnswer, method, words.Duration(limit)), current.GPU)
			return nil, c.failure()
		}

		// Wake up at least every CallTimeout, because the next step may have a shorter timeout.
		recheck := min(d.cfg.CallTimeout, limit-time.Since(current.started))
		select {
		case r := <-p.answer:
			return d.recordAnswer(c, r)
		case <-c.failed:
			return nil, c.failure()
		case <-time.After(recheck):
		}
	}
}

// stepTimeout returns how long a step of a request may take.
func (d *Driver) stepTimeout(method string, s step) time.Duration {
	switch {
	case s.IsWaiting:
		// This request is queued behind another one, which has its own timeout.
		return math.MaxInt64
	case s.GPU != noGPU && (s.IsWaking || d.isProbing()):
		// The driver may be initializing a GPU, either for this step or for a probe (a separate process that tests
		// whether a failed GPU works again). Initializing one GPU can delay the calls to all of them.
		return max(d.cfg.WakeTimeout, d.hangTimeout())
	case s.GPU == noGPU && method == methodWatch:
		// This step may spend up to WatchInterval waiting for events.
		return d.cfg.WatchInterval + d.hangTimeout()
	}
	return d.hangTimeout()
}

// recordAnswer updates the driver status with an answer, and returns the answer's result or error.
func (d *Driver) recordAnswer(c *child, r response) (json.RawMessage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if c == d.child {
		d.status.Unresponsive = false
		d.status.Message = r.Error
	}
	if r.Error != "" {
		return nil, fmt.Errorf("GPU driver: %s", r.Error)
	}

	d.status.LastSuccess = time.Now()
	return r.Result, nil
}

// failChild kills a child that has hung or crashed. index is the GPU that the child was calling, or noGPU.
//
// If it was calling a GPU, only that GPU is marked as failed, and the next child starts immediately and skips it.
// Otherwise, the whole driver counts as unresponsive.
func (d *Driver) failChild(c *child, reason error, index int) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if c.failure() != nil { // c has already been killed
		return
	}
	if c != d.child {
		// c has already been replaced, or was only testing a failed GPU, so the driver's state isn't affected.
		c.kill(reason)
		return
	}

	if errors.Is(reason, errNoAnswer) {
		d.devices.hangStart = d.unansweredSince()
	}

	if index != noGPU {
		d.cfg.Log.Warn("GPU isn't responding; taking it out of service",
			"index", index, "reason", reason, "pid", c.pid())
		d.devices.markFailed(index, faults.Unresponsive(index, reason.Error()))
		d.countHungGPU(c, reason)
		d.replaceChild()
		return
	}

	if !errors.Is(reason, errClosed) {
		d.cfg.Log.Warn("GPU driver isn't responding", "pid", c.pid(), "reason", reason)
		d.setUnresponsive(reason)
		d.judgeChildFailure(c, reason)
	}
	c.kill(reason)
}

// replaceChild kills the current child, so that the next call starts a new one immediately. If the old process can't be
// killed, it's left running but receives no more requests. d.mu must be held.
func (d *Driver) replaceChild() {
	if d.child != nil {
		d.child.kill(errReplaced)
		d.child = nil
	}
}

// setUnresponsive marks the driver as unresponsive in the status. d.mu must be held.
func (d *Driver) setUnresponsive(reason error) {
	d.status.Unresponsive = true
	d.status.Message = reason.Error()
}
