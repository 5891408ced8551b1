package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"berth/api/client"
	"berth/model"
)

// load writes to a cluster from this machine and remembers the acknowledged writes.
type load struct {
	servers []*client.Client
	stop    context.CancelFunc
	all     sync.WaitGroup

	mu      sync.Mutex
	written []ackedWrite
	failed  error // errors that a retry can't fix
}

// ackedWrite is an acknowledged write. Each write creates a workspace.
type ackedWrite struct {
	slug        string
	began, done time.Time // by the clock of this machine
	createdAt   time.Time // by the clock of the cluster
}

const (
	writers        = 2
	writePause     = time.Second // a rebooted server replays every write, which is slow under emulation
	retryPause     = 100 * time.Millisecond
	requestTimeout = 5 * time.Second // after a timeout, the next request goes to another server
)

func startLoad(ctx context.Context, servers []*client.Client) *load {
	ctx, cancel := context.WithCancel(ctx)
	l := &load{servers: servers, stop: cancel}
	for w := range writers {
		l.all.Go(func() {
			server := w
			for n := 0; ctx.Err() == nil; n++ {
				server = l.write(ctx, fmt.Sprintf("w%d-%d", w, n), server)
				time.Sleep(writePause)
			}
		})
	}
	return l
}

func (l *load) stopAndWait() {
	l.stop()
	l.all.Wait()
}

// write retries a write on one server after the other, and returns the number of the server that
// acknowledged the write. All attempts have the same idempotency key, so the cluster performs the
// write once.
func (l *load) write(ctx context.Context, slug string, server int) int {
	began, keyed := time.Now(), client.WithIdempotencyKey(ctx, rand.Text())
	for ; ctx.Err() == nil; server++ {
		asked, cancel := context.WithTimeout(keyed, requestTimeout)
		made, err := l.servers[server%len(l.servers)].Workspaces.Create(asked, model.CreateWorkspaceRequest{Slug: slug})
		cancel()
		if l.recordResult(slug, began, made, err) {
			break
		}
		time.Sleep(retryPause)
	}
	return server
}

// recordResult records the result of a write. If the result is unknown, because the server didn't
// answer or was unavailable, recordResult returns false.
func (l *load) recordResult(slug string, began time.Time, made *model.Workspace, err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	var said *model.Error
	switch {
	case err == nil:
		l.written = append(l.written, ackedWrite{slug, began, time.Now(), made.CreatedAt})
	case errors.As(err, &said) && said.Code != model.CodeUnavailable:
		l.failed = errors.Join(l.failed, fmt.Errorf("write %s: %w", slug, err))
	default:
		return false
	}
	return true
}

// writesSince returns the writes that were acknowledged after t, in the order of their
// acknowledgement.
func (l *load) writesSince(t time.Time) ([]ackedWrite, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []ackedWrite
	for _, w := range l.written {
		if w.done.After(t) {
			out = append(out, w)
		}
	}
	return out, l.failed
}

// longestPause returns the longest time without an acknowledged write after from.
func (l *load) longestPause(from time.Time) time.Duration {
	all, _ := l.writesSince(from)
	var longest time.Duration
	for _, w := range all {
		longest, from = max(longest, w.done.Sub(from)), w.done
	}
	return max(longest, time.Since(from))
}

// checkServers checks that each server has all acknowledged writes.
func (l *load) checkServers(ctx context.Context) error {
	all, err := l.writesSince(time.Time{})
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return errors.New("no write was acknowledged")
	}
	for i, server := range l.servers {
		there, err := waitForWorkspaceSlugs(ctx, server)
		if err != nil {
			return fmt.Errorf("server %d: %w", i+1, err)
		}
		lost := slices.DeleteFunc(slices.Clone(all), func(w ackedWrite) bool { return there[w.slug] })
		if len(lost) > 0 {
			return fmt.Errorf("server %d has lost %d of %d acknowledged writes; the first lost workspace is %s", i+1, len(lost), len(all), lost[0].slug)
		}
	}
	logf("each server has all %d acknowledged writes", len(all))
	return nil
}

// waitForWorkspaceSlugs retries while the server is unavailable. A rebooted server can vote as soon
// as it has stored the log, but can't serve consistent reads until it has applied it.
func waitForWorkspaceSlugs(ctx context.Context, server *client.Client) (map[string]bool, error) {
	deadline := time.Now().Add(recoveryTimeout)
	for {
		there, err := workspaceSlugs(ctx, server)
		var apiErr *model.Error
		if !errors.As(err, &apiErr) || apiErr.Code != model.CodeUnavailable || time.Now().After(deadline) {
			return there, err
		}
		time.Sleep(retryPause)
	}
}

func workspaceSlugs(ctx context.Context, server *client.Client) (map[string]bool, error) {
	there := map[string]bool{}
	for w, err := range client.All(ctx, server.Workspaces, client.ListOptions{Limit: 500, Consistency: "consistent"}) {
		if err != nil {
			return nil, err
		}
		there[w.Slug] = true
	}
	return there, nil
}

// latencies returns the median, the 95th percentile and the maximum.
func latencies(all []ackedWrite) (middle, high, longest time.Duration) {
	var took []time.Duration
	for _, w := range all {
		took = append(took, w.done.Sub(w.began))
	}
	if len(took) == 0 {
		return 0, 0, 0
	}
	slices.Sort(took)
	return took[len(took)/2], took[len(took)*95/100], took[len(took)-1]
}
