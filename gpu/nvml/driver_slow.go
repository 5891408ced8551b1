package nvml

import (
	"context"
	"encoding/json"
	"time"

	"berth/gpu"
)

// The GPU driver is slow if its calls succeed, but take longer than Config.CallTimeout. Such a call is a late answer.
// While the driver is slow, calls are allowed more time before they count as hung. Callers wait only briefly, and then
// receive a cached answer or gpu.ErrSlow.

const (
	// slowPeriod is how long the driver counts as slow after a late answer.
	slowPeriod = 10 * time.Minute
	// slowStart is how long the first device listing may take before the driver counts as slow.
	slowStart = time.Minute
	// maxAnswerAge is how long a cached answer from a slow driver may stand in for a fresh one.
	maxAnswerAge = time.Minute
)

// slowness tracks the driver's recent late answers. Driver.mu guards all fields.
type slowness struct {
	last    time.Time                // when the latest late answer arrived
	longest time.Duration            // the longest call since the driver became slow
	answers map[string]*cachedAnswer // keyed by method
	// listingStart is when the latest device listing started.
	listingStart time.Time
}

// answeredLateRecently reports whether there has been a late answer within slowPeriod.
func (s *slowness) answeredLateRecently() bool { return time.Since(s.last) < slowPeriod }

// cachedAnswer is the latest answer to one method while the driver is slow.
type cachedAnswer struct {
	result json.RawMessage
	at     time.Time
	// done is closed when the current request finishes. It's nil if none is in progress.
	done chan struct{}
}

// isSlow reports whether the driver works, but has either answered late recently or is taking longer than slowStart to
// list the devices for the first time. d.mu must be held.
func (d *Driver) isSlow() bool {
	if d.devices.hasDriverFault() {
		return false
	}
	firstListingRuns := !d.devices.listed && d.listing != nil
	startingLate := firstListingRuns && time.Since(d.slow.listingStart) > slowStart
	return startingLate || d.slow.answeredLateRecently()
}

// noteDuration marks the driver as slow if one step of a request took too long. Steps that load NVML (noGPU) or
// initialize a GPU (IsWaking) are allowed more time than others. Waiting for another request (IsWaiting) doesn't count.
func (d *Driver) noteDuration(s step, took time.Duration) {
	normal := d.cfg.CallTimeout
	if s.GPU == noGPU || s.IsWaking {
		normal = 3*d.cfg.CallTimeout + d.cfg.WatchInterval
	}
	if s.IsWaiting || took <= normal {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if !d.slow.answeredLateRecently() { // a new slow period begins
		d.cfg.Log.Warn("GPU driver is responding slowly", "index", s.GPU, "took", took.Round(time.Millisecond))
		d.slow.longest = 0
	}

	d.slow.last = time.Now()
	d.slow.longest = max(d.slow.longest, took.Round(time.Second))
}

// hangTimeout returns how long a call may take before it counts as hung.
func (d *Driver) hangTimeout() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()

	// A driver that has answered late gets more time, so that another late answer isn't mistaken for a hang.
	if d.slow.answeredLateRecently() {
		timeout := max(d.cfg.HangTimeout, 3*d.slow.longest)
		return min(timeout, 4*d.cfg.HangTimeout)
	}

	// A driver with a fault also gets more time, because its GPUs are out of service anyway. The exception is a driver
	// that has failed again right after recovering.
	relapsed := d.failures.crashLoop && d.hasJustRecovered()
	if d.devices.hasDriverFault() && !relapsed {
		return 2 * d.cfg.HangTimeout
	}
	return d.cfg.HangTimeout
}

// answerWait returns how long a caller should wait for a fresh answer before settling for a cached one, and whether the
// driver is slow.
func (d *Driver) answerWait() (wait time.Duration, slow bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isSlow() {
		return d.cfg.CallTimeout / 4, true
	}
	return d.cfg.CallTimeout, false
}

// callSlowDriver sends a request, and waits up to wait for the answer. If none arrives in time, the request continues
// in the background, and callSlowDriver uses a recent cached answer, or returns gpu.ErrSlow if there is none.
func (d *Driver) callSlowDriver(ctx context.Context, method string, wait time.Duration, reply any) error {
	start := time.Now()
	answer, done, isNew := d.refreshAnswer(method)
	select {
	case <-done:
	case <-time.After(wait):
	case <-ctx.Done():
		return ctx.Err()
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if time.Since(answer.at) > maxAnswerAge {
		return gpu.ErrSlow
	}

	// Never report memory use from an earlier request, because that memory may belong to a run that has since finished.
	fresh := isNew && !answer.at.Before(start)
	if method == methodMemory && !fresh {
		return gpu.ErrSlow
	}
	return json.Unmarshal(answer.result, reply)
}

// refreshAnswer sends a request in the background, unless one for the same method is already in progress or the Driver
// is closed. done is closed when the request finishes, and is nil if there is no request. isNew reports whether this
// call started it.
func (d *Driver) refreshAnswer(method string) (answer *cachedAnswer, done <-chan struct{}, isNew bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.slow.answers[method] == nil {
		d.slow.answers[method] = &cachedAnswer{}
	}
	answer = d.slow.answers[method]
	if answer.done != nil || d.isClosed() {
		return answer, answer.done, false
	}

	answer.done = make(chan struct{})
	d.calls.Go(func() {
		var result json.RawMessage
		err := d.call(context.Background(), d.callSlot, method, nil, &result)

		d.mu.Lock()
		defer d.mu.Unlock()

		// On error, keep the previous answer until it's too old.
		if err == nil {
			answer.result = result
			answer.at = time.Now()
		}

		close(answer.done)
		answer.done = nil
	})
	return answer, answer.done, true
}
