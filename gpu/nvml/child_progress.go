package nvml

import (
	goruntime "runtime"
	"sync"
	"time"
)

// progress runs in the child process that calls NVML. It tells the parent (berthd) each step of a request before the
// step begins, and the parent gives each step a time limit. Only one request at a time calls GPUs, so that the parent
// knows which GPU is the cause of a hang or a crash.
type progress struct {
	server  *server
	id      uint64 // of the request
	calling bool   // the request holds server.gpuMu

	mu       sync.Mutex // guards the following fields, and the order of the messages
	current  step
	cgoCalls int64       // number of the process's calls to C when current was sent
	timer    *time.Timer // calls repeatStep; nil: the step calls no GPU
}

// progressInterval is the time between two checks whether a step has begun another call.
const progressInterval = 250 * time.Millisecond

// beginGPUCall waits until no other request calls GPUs, and tells the parent which GPU this request calls next.
// waking says that the driver may have to initialise the GPU, so that the parent allows more time.
func (p *progress) beginGPUCall(gpu int, waking bool) {
	if !p.calling && !p.server.gpuMu.TryLock() {
		p.send(step{GPU: noGPU, IsWaiting: true})
		p.server.gpuMu.Lock()
	}
	p.calling = true
	p.send(step{GPU: gpu, IsWaking: waking})
}

// endGPUCalls tells the parent that the request calls no GPU any more, and lets other requests call GPUs.
func (p *progress) endGPUCalls() {
	if p.calling {
		p.calling = false
		p.send(step{GPU: noGPU})
		p.server.gpuMu.Unlock()
	}
}

func (p *progress) send(next step) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer != nil {
		p.timer.Stop()
	}
	p.current, p.cgoCalls, p.timer = next, goruntime.NumCgoCall(), nil
	p.server.send(response{ID: p.id, Step: &next})
	if next.GPU != noGPU {
		p.timer = time.AfterFunc(progressInterval, p.repeatStep)
	}
}

// repeatStep sends the current step again if the step has begun another call to NVML. So the time limit of a step applies to
// each of its calls, and the parent can distinguish a slow driver from one that hangs. NumCgoCall also counts calls of
// another request, but only a few, because that request soon waits for server.gpuMu.
func (p *progress) repeatStep() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.timer == nil {
		return
	}
	if calls := goruntime.NumCgoCall(); calls != p.cgoCalls {
		p.cgoCalls = calls
		p.server.send(response{ID: p.id, Step: &p.current})
	}
	p.timer.Reset(progressInterval)
}

// beginHostCall restarts the time limit before a call that concerns no GPU.
func (p *progress) beginHostCall() {
	p.endGPUCalls()
	p.send(step{GPU: noGPU})
}
