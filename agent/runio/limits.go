package runio

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"berth/model"
)

// Starting a command needs about 0.1 s of a core of the host, outside of the limits of the container. Therefore the
// rate of starts is limited for each run. The limit is a token bucket.
const (
	execInterval = 500 * time.Millisecond
	execBurst    = 60
)

// requestKind is a kind of requests with a limit for each run. Each open request needs processes, open
// files or memory of the host.
type requestKind struct {
	name string // plural, for messages
	max  int
}

var (
	execRequests    = requestKind{"commands, terminals and file copies", 32}
	keptTerminals   = requestKind{"web UI terminals", 32} // a kept terminal outlives its connection
	dialRequests    = requestKind{"port connections", 1024}
	serviceRequests = requestKind{"requests", 1024}
	logRequests     = requestKind{"log streams", 64}
)

// limiter limits the requests of users to each run. The zero value is ready.
type limiter struct {
	mu   sync.Mutex
	runs map[string]*runRequests
}

type runRequests struct {
	open    map[requestKind]int
	starts  *rate.Limiter
	traffic traffic
}

// open counts a request until end is called. The error is an API error if the run has too many requests of
// the kind.
func (l *limiter) open(run string, kind requestKind) (end func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	r := l.find(run)
	if r.open[kind] >= kind.max {
		return nil, model.Errorf(model.CodeTooManyRequests, "too many open %s (max %d per run)", kind.name, kind.max).
			Advise("Close some and try again")
	}

	r.open[kind]++
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if r.open[kind]--; r.open[kind] == 0 {
			delete(r.open, kind)
		}
	}), nil
}

func (l *limiter) count(run string, kind requestKind) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.runs[run]; r != nil {
		return r.open[kind]
	}
	return 0
}

// trafficOf returns the traffic of a run. The result stays valid while the run has an open request.
func (l *limiter) trafficOf(run string) *traffic {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &l.find(run).traffic
}

// hasTraffic reports whether users have used the connections of a run lately.
func (l *limiter) hasTraffic(run string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.runs[run]
	return r != nil && r.traffic.isRecent()
}

// waitForStart waits until the run may start another command.
func (l *limiter) waitForStart(ctx context.Context, run string) error {
	l.mu.Lock()
	starts := l.find(run).starts
	l.mu.Unlock()
	if err := starts.Wait(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// find returns the requests of a run, and forgets the runs without requests. The caller holds mu.
func (l *limiter) find(run string) *runRequests {
	maps.DeleteFunc(l.runs, func(other string, r *runRequests) bool {
		return other != run && len(r.open) == 0 && r.starts.Tokens() >= execBurst && !r.traffic.isRecent()
	})

	if l.runs == nil {
		l.runs = map[string]*runRequests{}
	}

	if l.runs[run] == nil {
		l.runs[run] = &runRequests{
			open:   map[requestKind]int{},
			starts: rate.NewLimiter(rate.Every(execInterval), execBurst),
		}
	}
	return l.runs[run]
}
