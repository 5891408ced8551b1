package access

import (
	"context"
	"maps"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"berth/model"
)

// burstWindow sets the size of each token bucket, which holds this much time's worth of requests.
const burstWindow = 10 * time.Second

// rateLimiter limits each caller's request rate with a token bucket.
type rateLimiter struct {
	mu          sync.Mutex
	perSecond   int // zero means no limit
	callers     map[string]*rate.Limiter
	nextCleanup time.Time // when to next remove idle callers
}

// allow counts a request and reports whether the request is within the caller's rate.
func (r *rateLimiter) allow(caller string, now time.Time) bool {
	l := r.limiterOf(caller, now)
	return l == nil || l.AllowN(now, 1)
}

// charge counts extra requests against a caller, up to the size of the bucket. The bucket can go negative, in which
// case allow rejects the caller until the bucket has refilled.
func (r *rateLimiter) charge(caller string, requests int, now time.Time) {
	if l := r.limiterOf(caller, now); l != nil {
		l.ReserveN(now, min(requests, l.Burst()))
	}
}

// burst returns the size of each bucket. r.mu must be held.
func (r *rateLimiter) burst() int { return r.perSecond * int(burstWindow.Seconds()) }

// setRate sets the rate. If it differs from the old one, every caller starts over with a full bucket.
func (r *rateLimiter) setRate(perSecond int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.perSecond != perSecond {
		r.perSecond = perSecond
		r.callers = nil
	}
}

func (r *rateLimiter) currentRate() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.perSecond
}

// limiterOf returns a caller's token bucket, or nil if there is no limit.
func (r *rateLimiter) limiterOf(caller string, now time.Time) *rate.Limiter {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.perSecond == 0 {
		return nil
	}

	// Forget idle callers. A full bucket is the same as a new one.
	if now.After(r.nextCleanup) {
		maps.DeleteFunc(r.callers, func(_ string, l *rate.Limiter) bool {
			return l.TokensAt(now) >= float64(r.burst())
		})
		r.nextCleanup = now.Add(burstWindow)
	}

	if r.callers == nil {
		r.callers = map[string]*rate.Limiter{}
	}
	if r.callers[caller] == nil {
		r.callers[caller] = rate.NewLimiter(rate.Limit(r.perSecond), r.burst())
	}
	return r.callers[caller]
}

const (
	// userRateFactor is the combined rate for all of a user's API keys, as a multiple of the rate for one key.
	userRateFactor = 4
	// workspaceRateFactor is like userRateFactor, for all keys that are restricted to the same workspace.
	workspaceRateFactor = 4 * userRateFactor
	// bytesPerRequest is how many bytes of a body count as one extra request, since large bodies fill up the Raft log.
	bytesPerRequest = 16 << 10
)

// SetRequestsPerSecond replaces Config.RequestsPerSecond.
func (g *Gate) SetRequestsPerSecond(perKey int) {
	g.rateLimiter.setRate(perKey)
	g.userLimiter.setRate(userRateFactor * perKey)
	g.workspaceLimiter.setRate(workspaceRateFactor * perKey)
}

// namedRate is a rate limit that applies to a request, with the name of the caller in that limiter.
type namedRate struct {
	limiter *rateLimiter
	name    string
}

// ratesOf returns the rate limits that apply to a request. Callers who are identified by their
// connection to the control socket have none.
func (g *Gate) ratesOf(r *http.Request) []namedRate {
	caller, ok := r.Context().Value(principalKey{}).(Principal)
	_, hasCredential := r.Context().Value(sessionKey{}).(session)
	if !ok || !hasCredential {
		return nil
	}

	// names is [user], or [workspace, user in that workspace] for a caller who is restricted to one workspace.
	names := g.limitNames(caller)
	user := names[len(names)-1]

	credentialName := user
	if caller.Key != "" {
		credentialName = "API key " + caller.Key
	} else if caller.Run != "" {
		credentialName = "run " + caller.Run
	}

	rates := []namedRate{{&g.rateLimiter, credentialName}}
	if caller.Role == model.RoleMember {
		rates = append(rates, namedRate{&g.userLimiter, user})
	}
	if caller.Workspace != "" {
		rates = append(rates, namedRate{&g.workspaceLimiter, names[0]})
	}

	// Requests marked by WithCompletion use different names, and therefore separate buckets.
	if r.Context().Value(completionKey{}) != nil {
		for i := range rates {
			rates[i].name = "completion reports from " + rates[i].name
		}
	}
	return rates
}

type completionKey struct{}

// WithCompletion marks a request as a completion report, in which a client says that something it started earlier has
// ended. These reports have a separate rate limit, equal to the normal one, so a client can always report on everything
// that it was able to start.
func WithCompletion(ctx context.Context) context.Context {
	return context.WithValue(ctx, completionKey{}, true)
}

// Limit returns CodeTooManyRequests if the caller of a request has too many connections, or sends too many requests.
func (g *Gate) Limit(r *http.Request) error {
	// The request counts against the rate limit even if it's rejected for having too many connections.
	connErr := g.limitConnections(r, toAPI)
	rateErr := g.checkRate(r)
	if connErr != nil {
		return connErr
	}
	return rateErr
}

// checkRate counts a request against the rate limits that apply to it, and returns an error if one is exceeded.
func (g *Gate) checkRate(r *http.Request) error {
	for _, limit := range g.ratesOf(r) {
		if !limit.limiter.allow(limit.name, g.api.Now()) {
			return tooManyRequests(limit.name, limit.limiter)
		}
	}
	return nil
}

// ChargeBody counts a large body as several extra requests.
func (g *Gate) ChargeBody(r *http.Request, size int) {
	for _, limit := range g.ratesOf(r) {
		limit.limiter.charge(limit.name, size/bytesPerRequest, g.api.Now())
	}
}

// countRequest counts a request from the named caller, and returns CodeTooManyRequests if that exceeds the rate limit.
func (g *Gate) countRequest(caller string) error {
	if g.rateLimiter.allow(caller, g.api.Now()) {
		return nil
	}
	return tooManyRequests(caller, &g.rateLimiter)
}

func tooManyRequests(caller string, limit *rateLimiter) error {
	return model.Errorf(model.CodeTooManyRequests,
		"rate limit exceeded for %s (%d requests per second)", caller, limit.currentRate()).
		Advise("Slow down, or raise limits.requests_per_second on this server")
}
