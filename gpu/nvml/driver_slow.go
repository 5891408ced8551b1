package nvml

import (
	"context"
	"encoding/json"
	"time"

	"berth/gpu"
)

// A driver is slow if its calls succeed, but take longer than Config.CallTimeout. A slow driver gets more time before a
// call counts as a hang. Callers don't wait for it: they get a cached answer, or gpu.ErrSlow.

const (
	// slowPeriod is for how long the driver counts as slow after a late answer.
	slowPeriod = 10 * time.Minute
	// slowStart is the time after which a driver that hasn't listed the devices counts as slow.
	slowStart = time.Minute
	// maxAnswerAge is for how long an answer of a slow driver takes the place of newer answers.
	maxAnswerAge = time.Minute
)

// slowness has the recent late answers of the driver. Driver.mu guards all fields.
type slowness struct {
	last    time.Time     // of the latest late answer
	longest time.Duration // of the late answers since the driver is slow
	answers map[string]*lateAnswer
	// listingBegan is the time of the latest request for the devices.
	listingBegan time.Time
}

// lateAnswer is the latest answer to a method while the driver is slow.
type lateAnswer struct {
	result json.RawMessage
	at     time.Time
	done   chan struct{} // closed at the end of the current request; nil: there is none
}

// isSlow reports whether the driver works, but has answered late recently, or needs longer than slowStart for the first
// list. The caller holds mu.
func (d *Driver) isSlow() bool {
	startLate := !d.devices.listed && d.listing != nil && time.Since(d.slow.listingBegan) > slowStart
	return (startLate || time.Since(d.slow.last) < slowPeriod) && d.devices.driverFault == gpu.Fault{}
}

// noteDuration marks the driver as slow if a call took too long. Loading NVML (noGPU) or initialising a GPU (IsWaking)
// may take longer than other calls. The wait for another request (IsWaiting) doesn't count.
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

	if time.Since(d.slow.last) >= slowPeriod {
		d.cfg.Log.Warn("GPU driver is responding slowly", "index", s.GPU, "took", took.Round(time.Millisecond))
		d.slow.longest = 0
	}

	d.slow.last = time.Now()
	d.slow.longest = max(d.slow.longest, took.Round(time.Second))
}

// hangTimeout returns after which time a call counts as a hang. A driver that has answered late gets more time, so that a
// late answer doesn't count as a hang. A driver with a fault gets more time too, because its GPUs are out of use anyway.
// That doesn't apply if the driver has failed again right after a recovery.
func (d *Driver) hangTimeout() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case time.Since(d.slow.last) < slowPeriod:
		return min(max(d.cfg.HangTimeout, 3*d.slow.longest), 4*d.cfg.HangTimeout)
	case d.devices.driverFault != gpu.Fault{} && (!d.failures.isCrashLoop || !d.hasJustRecovered()):
		return 2 * d.cfg.HangTimeout
	}
	return d.cfg.HangTimeout
}

// answerWait returns how long a caller waits for an answer before the caller gets an earlier answer, and whether the driver
// is slow.
func (d *Driver) answerWait() (wait time.Duration, slow bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isSlow() {
		return d.cfg.CallTimeout / 4, true
	}
	return d.cfg.CallTimeout, false
}

// callSlowDriver waits briefly for an answer, and lets the request go on in the background. Without a new answer, the result
// is a recent answer, or else gpu.ErrSlow. The memory in use is never taken from an earlier request, because the memory may
// have belonged to a run that has ended since.
func (d *Driver) callSlowDriver(ctx context.Context, method string, wait time.Duration, reply any) error {
	began := time.Now()
	answer, done, isNew := d.startLateAnswer(method)
	select {
	case <-done:
	case <-time.After(wait):
	case <-ctx.Done():
		return ctx.Err()
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if time.Since(answer.at) > maxAnswerAge || method == methodMemory && (!isNew || answer.at.Before(began)) {
		return gpu.ErrSlow
	}
	return json.Unmarshal(answer.result, reply)
}

// startLateAnswer sends a request in a goroutine, unless a request with this method is in progress.
func (d *Driver) startLateAnswer(method string) (answer *lateAnswer, done <-chan struct{}, isNew bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.slow.answers[method] == nil {
		d.slow.answers[method] = &lateAnswer{}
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

		if err == nil {
			answer.result = result
			answer.at = time.Now()
		}

		close(answer.done)
		answer.done = nil
	})
	return answer, answer.done, true
}
