package cluster

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"berth/model"
	"berth/state"
)

// simRegister is a value that one client increases and all clients read. Each read must show at
// least the value that was known when the read began.
type simRegister struct {
	id    string
	mu    sync.Mutex
	tried int    // highest value that was ever sent
	known int    // highest value that was acknowledged or read
	index uint64 // of the last known write
}

// simWrite is one write to a register. It requires the index of the write before, so applying
// it twice would be refused.
type simWrite struct {
	of    *simRegister
	value int
	after uint64
	by    state.Caller
}

func (r *simRegister) atLeast() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.known
}

// learn records a value from a successful write or read, and returns the highest value ever
// sent.
func (r *simRegister) learn(value int) (tried int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.known = max(r.known, value)
	return r.tried
}

func (r *simRegister) in(view state.View) int {
	w := view.Workspace(r.id)
	if w == nil {
		return -1
	}
	n, _ := strconv.Atoi(model.TextOf(w.Description)) // 0 for an empty text
	return n
}

func (w *simWorld) setUp(ctx context.Context) {
	first := w.anyServer("")
	if _, err := first.Propose(ctx, initCluster(), system); err != nil {
		w.t.Fatal(err)
	}
	for i := range 4 { // the last register is for probe
		r := &simRegister{id: fmt.Sprintf("ws-%d", i)}
		res, err := first.Propose(ctx, createWorkspace(r.id), admin)
		if err != nil {
			w.t.Fatal(err)
		}
		r.index = res.Index
		w.registers = append(w.registers, r)
	}
}

// next returns the next write to the register.
func (r *simRegister) next() simWrite {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tried++
	by := admin
	by.RequestID = fmt.Sprintf("%s-%d", r.id, r.tried)
	return simWrite{r, r.tried, r.index, by}
}

// write increases a register. As a real client does, it repeats the request with the same
// request id, at any server, until it knows the outcome.
func (w *simWorld) write(ctx context.Context, r *simRegister) {
	q := r.next()
	for !w.writeOnce(ctx, q, w.anyServer("")) {
		time.Sleep(w.between(time.Millisecond, 500*time.Millisecond))
	}
}

// writeOnce sends a write to one server and reports whether the write is done.
func (w *simWorld) writeOnce(ctx context.Context, q simWrite, at *simRunning) bool {
	ctx, cancel := context.WithTimeout(ctx, w.between(10*time.Millisecond, 20*time.Second))
	defer cancel()
	text, began := strconv.Itoa(q.value), time.Now()
	if q.after != 0 {
		q.by.Precondition = &state.Precondition{Match: &state.IndexSet{Indexes: []uint64{q.after}}}
	}
	res, err := at.Propose(ctx, &state.UpdateWorkspace{ID: q.of.id, Description: &text}, q.by)
	if err != nil {
		if model.CodeOf(err) != model.CodeUnavailable {
			w.fail("%s answers write %d of %s with %v", at.cfg.NodeID, q.value, q.of.id, err)
			return true
		}
		w.count(&w.found.retried)
		return false
	}
	// A server that hasn't caught up after leaderTimeout answers without showing the write.
	if shown := q.of.in(at.View()); shown < q.value && time.Since(began) < leaderTimeout {
		w.fail("%s acknowledged %d of %s at index %d and shows %d", at.cfg.NodeID, q.value, q.of.id, res.Index, shown)
	}
	q.of.learn(q.value)
	q.of.mu.Lock()
	q.of.index = max(q.of.index, res.Index)
	q.of.mu.Unlock()
	w.count(&w.found.writes)
	return true
}

func (w *simWorld) count(n *int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*n++
}

// read checks all registers in a consistent view.
func (w *simWorld) read(ctx context.Context, at *simRunning) bool {
	var known []int
	for _, r := range w.registers {
		known = append(known, r.atLeast())
	}
	ctx, cancel := context.WithTimeout(ctx, w.between(10*time.Millisecond, 20*time.Second))
	defer cancel()
	view, err := at.Consistent(ctx)
	if err != nil {
		if model.CodeOf(err) != model.CodeUnavailable {
			w.fail("%s answers a read with %v", at.cfg.NodeID, err)
		}
		w.count(&w.found.refused)
		return false
	}
	for i, r := range w.registers {
		shown := r.in(view)
		if shown < known[i] {
			w.fail("%s shows %d of %s at index %d, known was %d", at.cfg.NodeID, shown, r.id, view.Index(), known[i])
		}
		if tried := r.learn(shown); shown > tried {
			w.fail("%s shows %d of %s, at most %d was written", at.cfg.NodeID, shown, r.id, tried)
		}
	}
	w.count(&w.found.reads)
	return true
}

// clients writes and reads until end is called. end waits for the requests that have begun.
func (w *simWorld) clients(ctx context.Context) (end func()) {
	var all sync.WaitGroup
	over := make(chan struct{})
	loop := func(do func()) {
		all.Go(func() {
			for {
				// One request in four comes right after the last, the rest after longer pauses.
				pause := w.between(time.Millisecond, 50*time.Millisecond)
				if w.draw(4) != 0 {
					pause = w.between(0, 12*time.Second)
				}
				select {
				case <-over:
					return
				case <-time.After(pause):
					do()
				}
			}
		})
	}
	for i := range 3 {
		loop(func() { w.write(ctx, w.registers[i]) })
		loop(func() { w.read(ctx, w.anyServer("")) })
	}
	return func() {
		w.net.heal()
		close(over)
		all.Wait()
	}
}

// checkAll reads from each server.
func (w *simWorld) checkAll(ctx context.Context) {
	for _, id := range w.ids {
		for range 100 {
			if w.read(ctx, w.servers[id]) {
				break
			}
		}
	}
}
