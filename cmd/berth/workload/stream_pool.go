package workload

import "sync"

// streamPool runs functions that stream logs, up to maxLogStreams at a time, in the order in which they were added.
type streamPool struct {
	workers sync.WaitGroup

	mu      sync.Mutex
	active  int      // number of slots in use, each by one goroutine
	backlog []func() // functions that are waiting for a slot
}

// add runs stream in the background, or queues it if all slots are taken. It never blocks.
func (p *streamPool) add(stream func()) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.active == maxLogStreams {
		p.backlog = append(p.backlog, stream)
		return
	}

	p.active++
	p.workers.Go(func() {
		for stream != nil {
			stream()
			stream = p.next()
		}
	})
}

// next takes the oldest function from the backlog. If the backlog is empty, it frees the caller's slot and returns nil.
func (p *streamPool) next() (stream func()) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if len(p.backlog) == 0 {
		p.active--
		return nil
	}
	stream = p.backlog[0]
	p.backlog = p.backlog[1:]
	return stream
}

// wait blocks until all of the functions have returned.
func (p *streamPool) wait() { p.workers.Wait() }
