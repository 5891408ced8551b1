package nvml

import (
	"encoding/json"
	"errors"
	"time"
)

// Driver calls NVML in a child process, the main child, which skips the GPUs that have stopped responding. To find out
// whether such a GPU has recovered, Driver periodically runs a probe: a short-lived extra child that calls only that
// GPU. If the GPU hangs again, only the probe is lost.

// maxProbeDoublings caps the delay between probes of a GPU, at about an hour with the default MaxBackoff.
const maxProbeDoublings = 6

// errProbed is the reason that probe gives for killing its child process when it's done.
var errProbed = errors.New("probe finished")

// startProbes starts a probe for each failed GPU whose backoff has elapsed. d.mu must be held.
func (d *Driver) startProbes() {
	if d.isClosed() || d.resetting {
		return
	}

	for _, index := range d.devices.failedIndexes() {
		f := d.devices.failed[index]
		if f.nextProbe.IsZero() {
			f.nextProbe = d.nextProbe(f) // the GPU has just failed, so schedule its first probe
		}
		stillProbing := f.process != nil && d.processes[f.process]
		if time.Now().Before(f.nextProbe) || stillProbing {
			continue
		}

		c, err := d.startProcess()
		if err != nil {
			d.cfg.Log.Warn("can't probe failed GPU", "index", index, "reason", err)
			return
		}

		f.process = c
		f.nextProbe = d.nextProbe(f)
		f.probes++
		d.calls.Go(func() { d.probe(c, index) })
	}
}

// RetryFailed makes the next Inventory call probe all failed GPUs.
func (d *Driver) RetryFailed() {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.devices.filter.Retry() // also give GPUs that reported impossible values another chance
	for _, f := range d.devices.failed {
		f.probes = 0
		f.nextProbe = time.Now()
	}
}

// nextProbe returns when to probe a failed GPU next. The delay doubles with each probe.
func (d *Driver) nextProbe(f *failedGPU) time.Time {
	delay := d.cfg.MaxBackoff << min(f.probes, maxProbeDoublings)
	return time.Now().Add(delay)
}

// probe uses the child process c to test whether the failed GPU with the given index responds again. If it does, probe
// restarts the main child, because a running child keeps skipping the GPUs that had failed when it started.
func (d *Driver) probe(c *child, index int) {
	err := d.sendProbeRequests(c, index)
	c.kill(errProbed)
	if err != nil {
		return // the GPU keeps its fault until a later probe succeeds
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	// While the probe was running, the GPU's failure record may have been deleted, or taken over by a newer probe.
	f := d.devices.failed[index]
	if f == nil || f.process != c {
		return
	}

	d.cfg.Log.Info("GPU is responding again", "index", index)
	d.devices.markRecovered(index)
	d.replaceChild()
}

// sendProbeRequests initializes c for one GPU, and sends it one request of each kind. It stops at the first error.
func (d *Driver) sendProbeRequests(c *child, index int) error {
	if err := d.initChild(c, settings{LibraryPath: d.cfg.LibraryPath, Root: d.cfg.Root, Only: &index}); err != nil {
		return err
	}

	requests := []struct {
		method string
		args   any
	}{
		{methodInventory, nil},
		{methodSamples, nil},
		{methodProcesses, nil},
		{methodWatch, watchArgs{}},
	}
	for _, r := range requests {
		result, err := d.exchange(c, r.method, r.args)
		if err != nil {
			return err
		}
		if err := failureIn(result, index); err != nil {
			return err
		}
	}
	return nil
}

// failureIn returns the error that a request's result reports for a GPU, if any.
func failureIn(result json.RawMessage, index int) error {
	var reply struct {
		Failed map[int]failure `json:"failed"`
	}
	_ = json.Unmarshal(result, &reply) // fails for results that are JSON arrays, but those report no failures
	if f, ok := reply.Failed[index]; ok {
		return errors.New(f.Error)
	}
	return nil
}

// isProbing reports whether a probe may be running, that is, whether more than one child process exists. A killed
// child that hasn't exited counts too.
func (d *Driver) isProbing() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.processes) > 1
}
