package leader

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"berth/model"
	"berth/state"
)

// logEntry is a committed entry.
type logEntry struct {
	term  uint64
	entry []byte
}

// server is a voter with its own replica of the state.
type server struct {
	w          *world
	name       string
	store      *state.Store
	applied    int
	clock      clock
	clockError time.Duration // error of the wall clock
	heartbeats *heartbeatTable
	isolated   bool // without a connection to the other servers
	cancel     context.CancelFunc
	ended      chan struct{} // closed when the loop of the latest term has ended
}

func (w *world) newServer(i int) *server {
	s := &server{w: w, name: fmt.Sprintf("s%d", i), store: state.New(), clock: w.newClock(), cancel: func() {}}
	s.heartbeats = newHeartbeatTable(s.clock.now)
	return s
}

func (s *server) wall() time.Time { return time.Now().Add(s.clockError) }

func (s *server) isLeader() bool { return s.w.leader == s && !s.isolated }

// catchUp applies all committed entries.
func (s *server) catchUp() (res state.Result) {
	for s.applied < len(s.w.log) {
		e := s.w.log[s.applied]
		s.applied++
		var err error
		if res, err = s.store.ApplyInTerm(uint64(s.applied), e.term, e.entry); err != nil {
			s.w.t.Fatalf("seed %d: %v", s.w.seed, err)
		}
	}
	return res
}

// commit appends a command to the log and applies it on the leader. The other servers apply it
// later.
func (w *world) commit(by state.Caller, cmd state.Command) state.Result {
	s := w.leader
	cmd, by, err := s.store.View().FitToVersion(cmd, by)
	if err != nil {
		w.t.Fatalf("seed %d: %v", w.seed, err)
	}
	entry, err := state.Encode(cmd, by, s.wall())
	if err != nil {
		w.t.Fatalf("seed %d: %v", w.seed, err)
	}
	before := s.store.View()
	w.log = append(w.log, logEntry{w.term, entry})
	res := s.catchUp()
	w.found.entries++
	w.checkEntry(before, s.store.View(), cmd)
	for _, other := range w.servers {
		w.after(w.between(time.Millisecond, 300*time.Millisecond), func() {
			if other != s && !other.isolated {
				other.catchUp()
			}
			w.sendAssignmentsOf(other)
		})
	}
	return res
}

// termCluster is the proposer of one term.
type termCluster struct {
	*server
	number uint64
}

// View waits until the current event is done, so that each seed gives the same simulation.
func (c termCluster) View() state.View {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	return c.store.View()
}

// Now jumps with the server's wall clock, though the real clock doesn't within a term.
func (c termCluster) Now() time.Time {
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	return c.wall()
}

// Propose appends the command after a delay. A command whose leader has lost its leadership may
// still be appended in the next term, when the state has changed.
func (c termCluster) Propose(ctx context.Context, cmd state.Command) error {
	done := make(chan error, 1)
	c.w.mu.Lock()
	delay := c.w.between(100*time.Microsecond, 20*time.Millisecond)
	if c.w.chance(0.02) {
		delay = c.w.between(time.Second, 10*time.Second)
	}
	again := c.w.chance(0.5)
	c.w.after(delay, func() {
		w := c.w
		if w.leader != nil && !w.leader.isolated && (c.isLeader() && w.term == c.number || again) {
			if res := w.commit(state.Caller{Role: model.RoleSystem}, cmd); res.Err != nil {
				done <- res.Err
				return
			}
			done <- nil
			return
		}
		done <- model.Errorf(model.CodeUnavailable, "leadership was lost")
	})
	c.w.mu.Unlock()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return model.Errorf(model.CodeUnavailable, "the outcome isn't known")
	}
}

// elect makes a connected server the leader, with all committed entries.
func (w *world) elect() {
	var able []*server
	for _, s := range w.servers {
		if !s.isolated {
			able = append(able, s)
		}
	}
	s := pick(w, able...)
	w.term++
	w.leader = s
	s.catchUp()
	s.lead(w.term)
}

// lead starts the lease manager of a term after that of the previous term has ended.
func (s *server) lead(number uint64) {
	s.cancel()
	ctx, cancel := context.WithCancel(context.Background())
	before, ended := s.ended, make(chan struct{})
	s.cancel, s.ended = cancel, ended
	go func() {
		defer close(ended)
		if before != nil {
			<-before
		}
		term := newLeaseManager(termCluster{s, number}, s.heartbeats, number, slog.New(slog.DiscardHandler))
		if s.w.protocol == noMargin {
			term.expiryWait = func(l *model.Lease) time.Duration { return time.Duration(l.GrantedMS) * time.Millisecond }
		}
		if err := term.Run(ctx); err != nil && ctx.Err() == nil {
			s.w.mu.Lock()
			defer s.w.mu.Unlock()
			if s.w.leader == s && s.w.term == number {
				s.w.depose(time.Second)
			}
		}
	}()
}

func (s *server) resign() { s.cancel() }

// depose ends the leadership; another server is elected after a pause. The old leader may
// notice later.
func (w *world) depose(pause time.Duration) {
	s := w.leader
	if s == nil {
		return
	}
	cancel := s.cancel
	w.leader = nil
	w.after(w.between(0, 5*time.Second), cancel)
	w.after(pause, func() {
		if w.leader == nil {
			w.elect()
		}
	})
}

// reachableLeader returns the leader if the server has a connection to it, else nil.
func (w *world) reachableLeader(s *server) *server {
	if w.leader == nil || w.leader.isolated || s.isolated {
		return nil
	}
	return w.leader
}
