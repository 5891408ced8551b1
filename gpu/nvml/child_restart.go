package nvml

import (
	"errors"
	"fmt"
	"time"

	"berth/gpu"
)

// Driver calls NVML in a child process. This file starts that child on demand, and restarts it with exponential backoff
// after a hang or a crash.

// currentChild returns the NVML child process, starting one if necessary. After the whole driver has failed, no new
// child starts until the failed one has exited and the backoff has elapsed.
func (d *Driver) currentChild() (*child, error) {
	loadID := driverLoadID(d.cfg.Root) // changes whenever the kernel driver is reloaded

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.isClosed() {
		return nil, errClosed
	}
	if d.resetting {
		return nil, gpu.ErrResetting
	}

	if d.child != nil && d.child.driverLoad != loadID {
		// The child still has the old driver's library loaded, and failed GPUs may work with the new driver.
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

	d.starts++
	if d.starts > 1 {
		d.status.Restarts++
	}

	c.driverLoad = loadID
	d.child = c
	set := settings{LibraryPath: d.cfg.LibraryPath, Root: d.cfg.Root, Skip: d.devices.failedIndexes()}

	// Adding to d.calls can't race with the Wait in Close, because d.mu is held and the Driver isn't closed.
	d.calls.Go(func() {
		_ = d.initChild(c, set) // on error, the child is killed, and requests see the error through c.failure
	})
	return c, nil
}

// startProcess starts an NVML child process, and adds it to d.processes. d.mu must be held.
func (d *Driver) startProcess() (*child, error) {
	c, err := startChild(d.cfg.Command, d.noteDuration, d.childExited)
	if err != nil {
		return nil, err
	}
	d.processes[c] = true
	return c, nil
}

// initChild sends the settings to a new child, which then loads NVML.
func (d *Driver) initChild(c *child, set settings) error {
	if _, err := d.exchange(c, methodHello, set); err != nil {
		if c.failure() == nil {
			// The child is alive but couldn't load NVML, and only a new process can try again.
			d.failChild(c, err, noGPU)
		}
		return err
	}

	close(c.ready)
	return nil
}

// childExited handles the exit of a child process. If it was the current child, it delays the start of the next one.
func (d *Driver) childExited(c *child, reason error) {
	if errors.Is(reason, errKilled) {
		// An operator or the kernel killed the child, so no GPU is to blame. failChild does nothing if the child has
		// just been replaced.
		d.replaceKilledChild(c, reason)
		d.failChild(c, reason, noGPU)
	} else {
		// The child crashed, so blame the GPU that it was calling, if any.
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

// replaceKilledChild lets a new child immediately take over the requests of one that was killed from outside berthd.
// If another child was killed within the last MaxBackoff, c isn't replaced, and the usual restart backoff applies.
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

// delayRestart doubles the delay before the next child starts. The delay is reset only when a child survives for
// MaxBackoff, because a child may answer some calls and crash on others. d.mu must be held.
func (d *Driver) delayRestart() {
	d.backoff = min(max(2*d.backoff, d.cfg.MinBackoff), d.cfg.MaxBackoff)
	d.nextStart = time.Now().Add(d.backoff)
}
