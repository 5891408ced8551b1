package nvml

import (
	goruntime "runtime"
	"sync"
	"time"
)

// progress reports the work on one request from the NVML child process to its parent, berthd. The work is divided into
// steps, such as the calls to one GPU. The child announces each step before starting it, and the parent applies a
// timeout to each. Only one request calls GPUs at a time, so the parent knows which GPU caused a hang or a crash.
type progress struct {
	server  *server
	id      uint64 // the request's ID
	calling bool   // whether the request holds server.gpuMu

	// mu guards the fields below, and keeps the messages in order.
	mu      sync.Mutex
	current step
	// cgoCalls is how many cgo calls the process had made when current was sent.
	cgoCalls int64
	// timer calls repeatStep. It's nil if the current step doesn't call a GPU.
	timer *time.Timer
}

// progressInterval is how often to check whether a step has started another NVML call.
const progressInterval = 250 * time.Millisecond

// startGPUCall waits until no other request is calling GPUs, and tells the parent which GPU this request will call
// next. waking means that the driver may have to initialize the GPU, so the parent should allow more time.
func (p *progress) startGPUCall(gpu int, waking bool) {
	if !p.calling {
		p.lockGPUs()
	}
	p.send(step{GPU: gpu, IsWaking: waking})
}

// lockGPUs acquires server.gpuMu. If it has to wait, it tells the parent, so that the wait isn't mistaken for a hang.
func (p *progress) lockGPUs() {
	if !p.server.gpuMu.TryLock() {
		p.send(step{GPU: noGPU, IsWaiting: true})
		p.server.gpuMu.Lock()
	}
	p.calling = true
}

// endGPUCalls tells the parent that the request is done calling GPUs, and lets other requests call them.
func (p *progress) endGPUCalls() {
	if p.calling {
		p.calling = false
		p.send(step{GPU: noGPU})
		p.server.gpuMu.Unlock()
	}
}

// send announces the next step to the parent.
func (p *progress) send(next step) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.timer != nil {
		p.timer.Stop()
	}
	p.current = next
	p.cgoCalls = goruntime.NumCgoCall()
	p.timer = nil

	p.server.send(response{ID: p.id, Step: &next})
	if next.GPU != noGPU {
		p.timer = time.AfterFunc(progressInterval, p.repeatStep)
	}
}

// repeatStep resends the current step if another NVML call has started since the step was last sent. Resending restarts
// the parent's timeout, which thus applies to each call separately, so a slow driver isn't mistaken for a hung one.
//
// New calls are detected with NumCgoCall, which counts the whole process. A concurrent request can add only a few
// calls to that count, because it soon blocks on server.gpuMu.
func (p *progress) repeatStep() {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.timer == nil {
		return
	}

	calls := goruntime.NumCgoCall()
	if calls != p.cgoCalls {
		p.cgoCalls = calls
		p.server.send(response{ID: p.id, Step: &p.current})
	}
	p.timer.Reset(progressInterval)
}

// startNonGPUCall announces a call that doesn't involve any GPU, which restarts the parent's timeout.
func (p *progress) startNonGPUCall() {
	p.endGPUCalls()
	p.send(step{GPU: noGPU})
}
