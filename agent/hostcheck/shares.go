package hostcheck

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/agent/reports"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

const (
	shareInterval = 30 * time.Second // between checks of the shared directories ("shares")
	// shareTimeout is the time after which a share counts as unavailable until its file server answers.
	shareTimeout = 5 * time.Second
	// shareSteps limits the number of reports: the free space of a share is rounded down to a multiple of
	// 1/64 of its size, because each reported change is an entry in the Raft log.
	shareSteps = 64
)

// Shares checks the directories of this host that containers share, and reports their state. All methods are safe for
// concurrent use.
type Shares struct {
	runtime runtime.Sharer
	reports *reports.Queue
	log     *slog.Logger
	changed chan struct{} // wakes Run

	mu         sync.Mutex
	configured []model.Share
	current    []model.Share // the configured shares at the latest check, with their state
}

// NewShares returns the shares of the configuration.
func NewShares(configured []model.Share, sharer runtime.Sharer, queue *reports.Queue, log *slog.Logger) *Shares {
	return &Shares{configured: configured, runtime: sharer, reports: queue, log: log, changed: make(chan struct{}, 1)}
}

// Configure replaces the shares. The earlier shares apply until the new shares are checked, so that the runs of an
// unchanged share never wait.
func (s *Shares) Configure(shares []model.Share) {
	s.mu.Lock()
	s.configured = shares
	s.mu.Unlock()
	retry.Notify(s.changed)
}

// copyConfigured never returns nil: in a report, nil means "no change".
func (s *Shares) copyConfigured() []model.Share {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]model.Share{}, s.configured...)
}

// checkKey has all that the result of a check depends on, and the name of the share.
type checkKey struct {
	name, path string
	readOnly   bool
}

func keyOf(share model.Share) checkKey { return checkKey{share.Name, share.Path, share.ReadOnly} }

// Find returns a share with its state. The Problem of a share says why containers can't use the share.
func (s *Shares) Find(name string) model.Share {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, share := range s.current {
		if share.Name == name {
			return share
		}
	}
	return model.Share{Problem: "no longer configured on the node"}
}

// Run checks the shares at every interval and reports changes, until ctx ends. If a file server doesn't answer, the
// goroutine of its check blocks without a time limit. So Run waits only for shareTimeout, and begins no other check of
// the share until the goroutine has ended.
func (s *Shares) Run(ctx context.Context) {
	checks := map[checkKey]chan model.Share{} // in progress
	for ctx.Err() == nil {
		current := s.copyConfigured()
		for _, share := range current {
			if checks[keyOf(share)] == nil {
				result := make(chan model.Share, 1)
				checks[keyOf(share)] = result
				go func() { result <- s.check(share) }()
			}
		}

		deadline, cancel := context.WithTimeout(ctx, shareTimeout)
		for i, share := range current {
			result := checks[keyOf(share)]
			timeout := deadline.Done()
			if len(result) > 0 { // prefer a finished check, even if the timeout has expired
				timeout = nil
			}

			select {
			case current[i] = <-result:
				current[i].Workspaces = share.Workspaces // the check may be older than the configuration
				delete(checks, keyOf(share))
			case <-timeout:
				current[i].Problem = "filesystem isn't responding"
			}
		}

		cancel()
		if ctx.Err() == nil {
			s.set(current)
			retry.Sleep(ctx, shareInterval, s.changed)
		}
	}
}

// check returns a share with its state.
func (s *Shares) check(share model.Share) model.Share {
	info, err := s.runtime.CheckShare(share.Path, share.ReadOnly)
	if err != nil {
		share.Problem = err.Error()
		return share
	}

	if info.IsPublicOnly {
		share.Note = fmt.Sprintf(
			"containers can only read world-readable files (the directory is owned by root, or %s doesn't support ID mapping)",
			info.Type)
	}

	if info.OpenSockets != "" {
		share.Note = strings.TrimPrefix(share.Note+"; containers can access some host sockets and named pipes in this share because "+info.OpenSockets, "; ")
	}

	share.SizeMiB = info.Total >> 20
	step := max(1, share.SizeMiB/shareSteps)
	share.FreeMiB = info.Free >> 20 / step * step
	return share
}

// set stores the state of the shares, and reports a change.
func (s *Shares) set(current []model.Share) {
	s.mu.Lock()
	same := slices.EqualFunc(s.current, current, func(x, y model.Share) bool { return reflect.DeepEqual(x, y) })
	s.current = current
	s.mu.Unlock()

	if same {
		return
	}

	for _, share := range current {
		if share.Problem != "" {
			s.log.Warn("share is unavailable to containers", "share", share.Name, "path", share.Path, "problem", share.Problem)
		}
	}
	s.reports.Add(model.Report{Shares: &current})
}

// Announce reports the shares before their first check, so that the node's first report already tells the cluster which
// shares the node has.
func (s *Shares) Announce() {
	unchecked := s.copyConfigured()
	for i := range unchecked {
		unchecked[i].Problem = "not checked yet"
	}
	s.mu.Lock()
	s.current = unchecked
	s.mu.Unlock()
	s.reports.Add(model.Report{Shares: &unchecked})
}
