package workload

import "sync"

// streamPool runs up to maxLogStreams functions at a time, in the order in which they were added.
type streamPool struct {
	workers sync.WaitGroup

	mu      sync.Mutex
	active  int
	backlog []func()
}

// add never blocks.
func (p *streamPool) add(stream func()) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.active == maxLogStreams {
		p.backlog = append(p.backlog, stream)
		return
	}

	p.active++
	p.workers.Go(func() {
		for ; stream != nil; stream = p.next() {
			stream()
		}
	})
}

// next returns nil, and frees the caller's slot, if the backlog is empty.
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

func (p *streamPool) wait() { p.workers.Wait() }
