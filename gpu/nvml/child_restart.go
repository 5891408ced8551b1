package nvml

import (
	"errors"
	"fmt"
	"time"

	"berth/gpu"
)

// currentChild returns the child (the process that calls NVML), and starts a child if there is none. After a failure
// of the whole driver, no new child starts until the failed child has exited and the back-off has passed.
func (d *Driver) currentChild() (*child, error) {
	load := driverLoadID(d.cfg.Root) // an id that changes when the driver is loaded again
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.isClosed() {
		return nil, errClosed
	}
	if d.resetting {
		return nil, gpu.ErrResetting
	}

	if d.child != nil && d.child.load != load {
		// The child still has the library of the old driver. GPUs may work with the new one.
		d.cfg.Log.Info("GPU driver was reloaded", "driver", Detect(d.cfg.Root).Version)
		d.devices.noteDriverReload()
		d.replaceChild()
	}

	if d.child != nil {
		return d.child, nil
	}
	if time.Now().Before(d.nextStart) {
		return nil, fmt.Errorf("%w: %s", gpu.ErrUnresponsive, d.status.Message)
	}

	c, err := d.startProcess()
	if err != nil {
		d.delayRestart()
		d.setUnresponsive(err)
		d.devices.setDriverFault(withKernelLogAdvice(err.Error()), false /* broken */)
		return nil, fmt.Errorf("%w: %w", gpu.ErrUnresponsive, err)
	}

	if d.starts++; d.starts > 1 {
		d.status.Restarts++
	}

	c.load, d.child = load, c
	set := settings{LibraryPath: d.cfg.LibraryPath, Root: d.cfg.Root, Skip: d.devices.failedIndexes()}

	// Adding to d.calls can't race with the Wait in Close: mu is held, and the Driver isn't closed.
	d.calls.Go(func() { _ = d.initChild(c, set) })
	return c, nil
}

// startProcess starts a process that calls NVML. The caller holds mu.
func (d *Driver) startProcess() (*child, error) {
	c, err := startChild(d.cfg.Command, d.noteDuration, d.childEnded)
	if err == nil {
		d.processes[c] = true
	}
	return c, err
}

// initChild sends the settings to a new child, which then loads NVML.
func (d *Driver) initChild(c *child, set settings) error {
	_, err := d.exchange(c, methodHello, set)
	switch {
	case err == nil:
		close(c.ready)
	case c.failure() == nil: // the child lives, but couldn't load NVML; only a new process can try again
		d.failChild(c, err, noGPU)
	}
	return err
}

// childEnded is called after the exit of a child.
func (d *Driver) childEnded(c *child, reason error) {
	if errors.Is(reason, errKilled) {
		d.replaceKilledChild(c, reason)
		d.failChild(c, reason, noGPU)
	} else {
		d.failChild(c, reason, c.calledGPU())
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	delete(d.processes, c)
	if c != d.child {
		return
	}

	d.child = nil
	if time.Since(c.started) > d.cfg.MaxBackoff {
		d.backoff = 0
	}
	d.delayRestart()
}

// replaceKilledChild lets another child answer the requests of a child that was killed, unless children are killed often.
func (d *Driver) replaceKilledChild(c *child, reason error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c != d.child || c.failure() != nil {
		return
	}
	if time.Since(d.failures.lastKill) > d.cfg.MaxBackoff {
		d.cfg.Log.Warn("restarting NVML helper", "pid", c.pid(), "reason", reason)
		d.replaceChild()
	}
	d.failures.lastKill = time.Now()
}

// delayRestart doubles the delay before the next start. Only a child that lives for
// MaxBackoff resets the delay, because a child may answer some calls and crash in others.
func (d *Driver) delayRestart() {
	d.backoff = min(max(2*d.backoff, d.cfg.MinBackoff), d.cfg.MaxBackoff)
	d.nextStart = time.Now().Add(d.backoff)
}
