package nvml

import (
	"errors"
	"time"

	"berth/gpu"
	"berth/internal/message"
)

// berthd calls NVML in a child process. A failure in a call to one GPU is the fault of that GPU alone. This file decides
// when failures of children mean that the whole driver has a fault, which all GPUs then show, and when that fault ends.

var (
	// errNoAnswer is wrapped in the error of a child that hangs.
	errNoAnswer = errors.New("no response")
	// errCrashed is wrapped in the error of a child that has ended by itself.
	errCrashed = errors.New("NVML helper process exited")
	// errKilled is wrapped in the error of a child that an operator or the kernel has ended. A kill says nothing about
	// the driver.
	errKilled = errors.New("NVML helper process was killed")
)

// driverFailures has the recent failures of the whole driver. Driver.mu guards all fields.
type driverFailures struct {
	count       int // of failures, each less than failureWindow after the one before
	last        time.Time
	lastKill    time.Time // of a child, by an operator or the kernel
	recovered   time.Time // end of the latest fault
	isCrashLoop bool      // the hangs or crashes began within failureWindow after the end of the latest fault
	hungGPUs    int       // number of GPUs that have hung one after another since the latest list
}

// maxFailures is the number of failures after which the driver has a fault, even if each child lists the devices.
const maxFailures = 3

func (d *Driver) failureWindow() time.Duration { return 5 * d.cfg.MaxBackoff }

func (d *Driver) hasJustRecovered() bool { return time.Since(d.failures.recovered) < d.failureWindow() }

// countFailure adds a failure, and returns the number of recent failures. The caller holds mu.
func (d *Driver) countFailure() int {
	if time.Since(d.failures.last) > d.failureWindow() {
		d.failures.count = 0
	}
	d.failures.count++
	d.failures.last = time.Now()
	return d.failures.count
}

// judgeChildFailure sets the fault of the driver after a child has failed outside of a call to a GPU. A single failure of a
// child that has listed the devices is no fault: the next child decides. The caller holds mu.
func (d *Driver) judgeChildFailure(c *child, reason error) {
	hasHung := errors.Is(reason, errNoAnswer)
	count := 0 // stays 0 if the child was killed, or couldn't load NVML
	if hasHung || errors.Is(reason, errCrashed) {
		count = d.countFailure()
	}
	if c.hasListed && count < maxFailures {
		return
	}
	d.failures.isCrashLoop = count > 0 && (d.failures.isCrashLoop || d.hasJustRecovered())
	d.devices.setDriverFault(withKernelLogAdvice(reason.Error()), hasHung || count > 1)
}

// countHungGPU is called after a child has failed in a call to a GPU. The caller holds mu.
func (d *Driver) countHungGPU(c *child, reason error) {
	if c.hasGPUAnswered.Load() {
		d.failures.hungGPUs = 0
	}
	if errors.Is(reason, errNoAnswer) {
		d.failures.hungGPUs++
	}
}

// judgeHungGPUs sets the fault of the driver if two GPUs have hung one after another, and the next GPU is late too.
// Otherwise the GPUs of a driver that hangs would get their faults one by one, over many minutes. Two GPUs alone aren't
// enough, because they may share a PCIe switch that has failed. The caller holds mu.
func (d *Driver) judgeHungGPUs() {
	c := d.child
	nextLate := c != nil && !c.hasGPUAnswered.Load() && time.Since(c.started) > 3*d.cfg.CallTimeout
	if d.failures.hungGPUs >= 2 && nextLate {
		d.devices.setDriverFault(withKernelLogAdvice("multiple GPUs stopped responding"), true /* broken */)
	}
}

// judgeListError sets the fault of the driver after a request for the devices has failed. c is nil if no child was
// running. The caller holds mu.
func (d *Driver) judgeListError(c *child, err error) {
	switch {
	case errors.Is(err, errClosed):
	case !errors.Is(err, gpu.ErrUnresponsive): // NVML has returned the error
		d.devices.setDriverFault(message.Plain(err.Error()), d.countFailure() > 1)
	case c != nil && c == d.child && errors.Is(err, errNoAnswer) && time.Since(d.failures.last) >= d.cfg.CallTimeout:
		// The child hangs in the kernel and can't be killed, so there will be no next child.
		d.devices.setDriverFault(withKernelLogAdvice(c.failure().Error()), true /* broken */)
	}
}

// endDriverFault ends the fault of the driver after a child has listed the devices. In a crash loop, that child must
// first live for MaxBackoff, which also resets the back-off of restarts. A period without failures alone would prove
// nothing, because no child runs during the back-off. The caller holds mu.
func (d *Driver) endDriverFault(c *child) {
	d.failures.hungGPUs = 0
	d.devices.hangBegan = time.Time{}
	stable := !d.failures.isCrashLoop || time.Since(c.started) >= d.cfg.MaxBackoff
	if d.devices.driverFault == (gpu.Fault{}) || !stable {
		return
	}

	d.devices.driverFault = gpu.Fault{}
	d.failures.isCrashLoop = false
	d.failures.recovered = time.Now()
	for _, f := range d.devices.failed { // the GPU may have failed only because the driver did
		if f.probes == 0 {
			f.nextProbe = time.Now()
		}
	}
}

// setDriverFault stores why the driver can't list the devices. broken says that programs can't use the driver either.
// broken is false if only a new process can't load NVML, as after an upgrade of the driver's files. A broken driver keeps
// its first message.
func (s *deviceState) setDriverFault(text message.Text, broken bool) {
	switch {
	case !broken:
		s.driverFault = gpu.Fault{Reason: "driver_failed", Text: text}
		s.hangBegan = time.Time{}
	case !s.driverFault.Severity.IsBroken():
		s.driverFault = gpu.Fault{
			Reason:   gpu.ReasonDriverUnresponsive,
			Severity: gpu.Broken,
			Repair:   gpu.RepairReboot,
			Text:     text.Prefix("GPU driver failed: "),
		}
		for _, info := range s.Known {
			s.events = append(s.events, gpu.Event{UUID: info.UUID, Kind: gpu.EventLost, At: time.Now()})
		}
	}
}
