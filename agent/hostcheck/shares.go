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
	// shareInterval is how often the shares are checked.
	shareInterval = 30 * time.Second
	// shareTimeout is how long a check can take before the share is marked unavailable. It stays that way until its
	// file server responds.
	shareTimeout = 5 * time.Second
	// A share's free space is rounded down to a multiple of 1/shareSteps of its size. That limits the number of
	// reports, each of which becomes an entry in the Raft log.
	shareSteps = 64
)

// Shares checks the node's shares, which are host directories that containers can mount, and reports their state to
// the cluster. It's safe for concurrent use.
type Shares struct {
	runtime runtime.Sharer
	reports *reports.Queue
	log     *slog.Logger
	changed chan struct{} // wakes Run

	mu         sync.Mutex
	configured []model.Share
	current    []model.Share // the shares and their state as of the latest check
}

// NewShares returns a Shares for the configured directories.
func NewShares(configured []model.Share, sharer runtime.Sharer, queue *reports.Queue, log *slog.Logger) *Shares {
	return &Shares{configured: configured, runtime: sharer, reports: queue, log: log, changed: make(chan struct{}, 1)}
}

// Configure replaces the list of shares. The old list stays in effect until the new one has been checked, so that runs
// that use an unchanged share never have to wait.
func (s *Shares) Configure(shares []model.Share) {
	s.mu.Lock()
	s.configured = shares
	s.mu.Unlock()
	retry.Notify(s.changed)
}

// copyConfigured returns a copy of the configured shares. It never returns nil, because nil shares in a report mean
// "no change".
func (s *Shares) copyConfigured() []model.Share {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]model.Share{}, s.configured...)
}

// checkKey identifies a check. It holds the share's name and every setting that affects the result.
type checkKey struct {
	name, path string
	readOnly   bool
	private    string
}

func keyOf(share model.Share, all []model.Share) checkKey {
	return checkKey{share.Name, share.Path, share.ReadOnly, strings.Join(privateDirs(share, all), "\x00")}
}

// PrivateDirs returns the directories of other shares that some of this share's users aren't allowed to use. They're
// the value for runtime.Mount.Private.
func (s *Shares) PrivateDirs(share model.Share) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return privateDirs(share, s.current)
}

// privateDirs implements PrivateDirs, given all of the node's shares. A limited share is one that only its listed
// users may use. Shares with the same path as share are left out, because the configuration has its own rules for
// those.
func privateDirs(share model.Share, all []model.Share) (dirs []string) {
	for _, other := range all {
		if !other.IsLimited || other.Path == share.Path {
			continue
		}

		isUnlisted := func(user string) bool { return !other.AllowsUser(user) }
		hasExtraUsers := !share.IsLimited || slices.ContainsFunc(share.Users, isUnlisted)
		if hasExtraUsers {
			dirs = append(dirs, other.Path)
		}
	}
	return dirs
}

// Find returns the named share with its latest state. If containers can't use it, its Problem field says why.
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

// Run checks the shares every shareInterval and reports changes, until ctx is done.
//
// A check can block indefinitely if a file server doesn't respond. So each one runs in its own goroutine, Run waits
// only shareTimeout for it, and the share isn't checked again until that goroutine has finished.
func (s *Shares) Run(ctx context.Context) {
	pending := map[checkKey]chan model.Share{} // the checks in progress, which can span several rounds
	for ctx.Err() == nil {
		// Start a check for each share that doesn't have one in progress.
		current := s.copyConfigured()
		for _, share := range current {
			if key := keyOf(share, current); pending[key] == nil {
				result := make(chan model.Share, 1)
				pending[key] = result
				private := privateDirs(share, current)
				go func() { result <- s.check(share, private) }()
			}
		}

		// Collect the results that arrive in time.
		deadline, cancel := context.WithTimeout(ctx, shareTimeout)
		for i, share := range current {
			key := keyOf(share, current)
			result := pending[key]
			timeout := deadline.Done()
			if len(result) > 0 {
				timeout = nil // make select take the finished check, even if the timeout has expired
			}

			select {
			case checked := <-result:
				// The configuration may have changed since the check started.
				checked.Workspaces = share.Workspaces
				checked.IsLimited = share.IsLimited
				checked.Users = share.Users
				current[i] = checked
				delete(pending, key)
			case <-timeout:
				current[i].Problem = "filesystem isn't responding"
			}
		}
		cancel()

		if ctx.Err() != nil {
			return
		}
		s.set(current)
		retry.Sleep(ctx, shareInterval, s.changed)
	}
}

// check examines a share's directory, and returns the share with its state filled in.
func (s *Shares) check(share model.Share, private []string) model.Share {
	info, err := s.runtime.CheckShare(share.Path, share.ReadOnly, private...)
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
		note := share.Note + "; containers can access some host sockets and named pipes in this share because " +
			info.OpenSockets
		share.Note = strings.TrimPrefix(note, "; ") // in case there was no earlier note
	}

	share.SizeMiB = info.Total >> 20
	freeMiB := info.Free >> 20
	step := max(1, share.SizeMiB/shareSteps)
	share.FreeMiB = freeMiB - freeMiB%step
	return share
}

// set stores the shares' state, and reports it if it has changed.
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
			s.log.Warn("share is unavailable to containers",
				"share", share.Name, "path", share.Path, "problem", share.Problem)
		}
	}
	s.reports.Add(model.Report{Shares: &current})
}

// Announce reports the shares before they've been checked, so that the cluster learns about them from the node's very
// first report.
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
