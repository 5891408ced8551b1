package nvml

import (
	goruntime "runtime"
	"sync"
	"time"
)

// progress reports one request's steps from the NVML child process to its parent, berthd. Each step is announced before
// it starts, and the parent gives each one a timeout. Only one request calls GPUs at a time, so the parent knows which
// GPU caused a hang or a crash.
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

// beginGPUCall waits until no other request is calling GPUs, and tells the parent which GPU this request will call
// next. waking means that the driver may have to initialize the GPU, so the parent should allow more time.
func (p *progress) beginGPUCall(gpu int, waking bool) {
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

// repeatStep resends the current step if it has started another NVML call. That makes the step's timeout apply to each
// call separately, so the parent can tell a slow driver from a hung one. NumCgoCall also counts the calls of another
// request, but there are only a few, because that request soon blocks on server.gpuMu.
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

// beginHostCall restarts the timeout before a call that doesn't involve a GPU.
func (p *progress) beginHostCall() {
	p.endGPUCalls()
	p.send(step{GPU: noGPU})
}
