package runio

import (
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"berth/model"
)

// Each run's commands are rate limited with a token bucket, because starting one takes about 0.1s of host CPU time
// that the container's limits don't cover.
const (
	execInterval = 500 * time.Millisecond
	execBurst    = 60
)

// requestKind is a kind of request with its own per-run limit. The limits exist because every open request uses
// processes, file descriptors or memory on the host.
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

	// busyConnections counts the connections on which a run is handling a request or a message. It needs no limit,
	// because each of those connections already counts toward one of the limits above.
	busyConnections = requestKind{"busy connections", math.MaxInt}
)

// limiter limits users' requests to each run. The zero value is ready to use.
type limiter struct {
	mu   sync.Mutex
	runs map[string]*runRequests
}

// runRequests is the limiter's state for one run.
type runRequests struct {
	open    map[requestKind]int // number of open requests
	starts  *rate.Limiter       // limits how often commands start
	traffic traffic
}

// open counts a request as open until end is called. It's safe to call end more than once. If the run already has too
// many requests of this kind, open returns an API error.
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
		r.open[kind]--
		if r.open[kind] == 0 {
			delete(r.open, kind)
		}
	}), nil
}

// count returns how many requests of a kind are open for a run.
func (l *limiter) count(run string, kind requestKind) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.runs[run]; r != nil {
		return r.open[kind]
	}
	return 0
}

// trafficOf returns the tracker for a run's traffic. The pointer stays valid as long as the run has an open request.
func (l *limiter) trafficOf(run string) *traffic {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &l.find(run).traffic
}

// hasTraffic reports whether anyone has used a run's connections recently.
func (l *limiter) hasTraffic(run string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.runs[run]
	return r != nil && (r.open[busyConnections] > 0 || r.traffic.isRecent())
}

// waitForStart waits until the rate limit allows the run to start another command.
func (l *limiter) waitForStart(ctx context.Context, run string) error {
	l.mu.Lock()
	starts := l.find(run).starts
	l.mu.Unlock()

	if err := starts.Wait(ctx); err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		return err
	}
	return nil
}

// find returns a run's state, creating it if necessary. It also drops the state of other runs that have gone quiet.
// The caller must hold l.mu.
func (l *limiter) find(run string) *runRequests {
	maps.DeleteFunc(l.runs, func(other string, r *runRequests) bool {
		if other == run || len(r.open) > 0 {
			return false
		}
		bucketFull := r.starts.Tokens() >= execBurst
		return bucketFull && !r.traffic.isRecent()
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
