package nvml

import (
	"errors"
	"time"

	"berth/gpu"
	"berth/internal/message"
)

// berthd calls NVML in a child process. If the child fails while calling a GPU, only that GPU is blamed. This file
// decides when to blame the whole driver instead. The result is a driver fault, an error state that every GPU shows.
// The fault clears once a child can list the devices again.
//
// There are two kinds of driver fault. If the driver is "broken", users' programs can't use it either. Otherwise, the
// only known problem is that new processes can't load NVML, as happens after the driver's files are upgraded.

var (
	// errNoAnswer is wrapped by the error for a child that hangs.
	errNoAnswer = errors.New("no response")
	// errCrashed is wrapped by the error for a child that exited on its own.
	errCrashed = errors.New("NVML helper process exited")
	// errKilled is wrapped by the error for a child that an operator or the kernel killed. Being killed doesn't imply
	// that anything is wrong with the driver.
	errKilled = errors.New("NVML helper process was killed")
)

// driverFailures tracks recent failures of the whole driver. Driver.mu guards all fields.
type driverFailures struct {
	// count is the number of consecutive failures, each within failureWindow of the previous one.
	count int
	// last is the time of the latest failure.
	last time.Time
	// lastKill is when an operator or the kernel last killed a child.
	lastKill time.Time
	// recovered is when the latest driver fault cleared.
	recovered time.Time
	// crashLoop is set if the hangs or crashes resumed within failureWindow of recovering. It makes the fault slower to
	// clear (see clearDriverFault).
	crashLoop bool
	// hungGPUs is the number of GPUs that have hung in a row since the devices were last listed.
	hungGPUs int
}

const (
	// maxFailures is how many recent failures cause a driver fault, even if every child manages to list the devices.
	maxFailures = 3
	// maxHungGPUs is how many GPUs must hang in a row before the whole driver is suspected. See judgeHungGPUs.
	maxHungGPUs = 2
)

// failureWindow returns how long a failure or a recovery counts as recent.
func (d *Driver) failureWindow() time.Duration { return 5 * d.cfg.MaxBackoff }

func (d *Driver) hasJustRecovered() bool { return time.Since(d.failures.recovered) < d.failureWindow() }

// countFailure records a failure, and returns the number of recent failures. d.mu must be held.
func (d *Driver) countFailure() int {
	if time.Since(d.failures.last) > d.failureWindow() {
		d.failures.count = 0
	}
	d.failures.count++
	d.failures.last = time.Now()
	return d.failures.count
}

// judgeChildFailure decides whether to set a driver fault after a child has failed outside of a GPU call.
// d.mu must be held.
func (d *Driver) judgeChildFailure(c *child, reason error) {
	// Only hangs and crashes count against the driver. The child may instead have been killed, or failed to load NVML.
	hung := errors.Is(reason, errNoAnswer)
	hungOrCrashed := hung || errors.Is(reason, errCrashed)
	recentFailures := 0
	if hungOrCrashed {
		recentFailures = d.countFailure()
	}

	// This child worked well enough to list the devices, so wait and see whether the next one does too.
	if c.listed && recentFailures < maxFailures {
		return
	}

	// A hang or crash soon after a recovery starts a crash loop. Any other kind of failure ends the loop.
	if !hungOrCrashed {
		d.failures.crashLoop = false
	} else if d.hasJustRecovered() {
		d.failures.crashLoop = true
	}

	broken := hung || recentFailures > 1 // a single crash isn't enough evidence
	d.devices.setDriverFault(withKernelLogAdvice(reason.Error()), broken)
}

// countHungGPU updates the count of GPUs that have hung in a row, after a child has failed in a GPU call.
// d.mu must be held.
func (d *Driver) countHungGPU(c *child, reason error) {
	if c.gpuAnswered.Load() {
		d.failures.hungGPUs = 0
	}
	if errors.Is(reason, errNoAnswer) {
		d.failures.hungGPUs++
	}
}

// judgeHungGPUs blames the whole driver if two GPUs have hung in a row and the next one is slow to answer too.
// Otherwise, a hung driver's GPUs would fail one by one, over many minutes. Two hung GPUs alone aren't enough evidence,
// because they may share a failed PCIe switch. d.mu must be held.
func (d *Driver) judgeHungGPUs() {
	c := d.child
	nextGPUIsLate := c != nil && !c.gpuAnswered.Load() && time.Since(c.started) > 3*d.cfg.CallTimeout
	if d.failures.hungGPUs >= maxHungGPUs && nextGPUIsLate {
		d.devices.setDriverFault(withKernelLogAdvice("multiple GPUs stopped responding"), true /* broken */)
	}
}

// judgeListError decides whether the driver has a fault after a request to list the devices has failed. c is nil if no
// child was running. d.mu must be held.
func (d *Driver) judgeListError(c *child, err error) {
	if errors.Is(err, errClosed) {
		return
	}

	if !errors.Is(err, gpu.ErrUnresponsive) {
		// NVML itself returned the error. The driver counts as broken once that happens repeatedly.
		broken := d.countFailure() > 1
		d.devices.setDriverFault(message.Plain(err.Error()), broken)
		return
	}

	// A child that hangs is killed. If it's still the current child well after that failure, it's stuck in the kernel,
	// and no new child will start.
	currentChildHung := c != nil && c == d.child && errors.Is(err, errNoAnswer)
	if currentChildHung && time.Since(d.failures.last) >= d.cfg.CallTimeout {
		d.devices.setDriverFault(withKernelLogAdvice(c.failure().Error()), true /* broken */)
	}
}

// clearDriverFault clears the driver's fault after c has listed the devices. d.mu must be held.
//
// In a crash loop, c must first survive for MaxBackoff, which is also what resets the restart backoff. Merely waiting
// for a period without failures would prove nothing, because no child runs during the backoff.
func (d *Driver) clearDriverFault(c *child) {
	d.failures.hungGPUs = 0
	d.devices.hangStart = time.Time{}

	stable := !d.failures.crashLoop || time.Since(c.started) >= d.cfg.MaxBackoff
	if !d.devices.hasDriverFault() || !stable {
		return
	}

	d.devices.driverFault = gpu.Fault{}
	d.failures.crashLoop = false
	d.failures.recovered = time.Now()

	// A GPU may have failed only because the driver did, so probe it right away.
	for _, f := range d.devices.failed {
		if f.probes == 0 {
			f.nextProbe = time.Now()
		}
	}
}

// setDriverFault records why the driver can't list the devices. If broken is true, every device is reported as lost.
func (s *deviceState) setDriverFault(text message.Text, broken bool) {
	if !broken {
		s.driverFault = gpu.Fault{Reason: "driver_failed", Text: text}
		s.hangStart = time.Time{}
		return
	}
	if s.driverFault.Severity.IsBroken() {
		return // keep the first message
	}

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
