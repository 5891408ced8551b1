package access

import (
	"net/http"
	"strconv"
	"testing"
	"time"

	"berth/api/apitest"
	"berth/model"
	"berth/test/support/tier"
)

// newGate returns the gate of a server whose clock shows *now.
func newGate(t *testing.T, requestsPerSecond int, now *time.Time) *Gate {
	t.Helper()
	return New(Config{RequestsPerSecond: requestsPerSecond}, API{Cluster: apitest.NewCluster(t), Now: func() time.Time { return *now }})
}

func TestRateLimitBoundary(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	r := rateLimiter{perSecond: 1}
	count := func(now time.Time) (allowed int) {
		for r.allow("ann", now) {
			allowed++
		}
		return allowed
	}
	// A request counts for a second, and burstWindow is 10 s.
	if n := count(now); n != 10 {
		t.Errorf("%d requests at once, want 10", n)
	}
	if n := count(now.Add(time.Second - time.Microsecond)); n != 0 {
		t.Errorf("%d requests before a second has passed", n)
	}
	if n := count(now.Add(time.Second)); n != 1 {
		t.Errorf("%d requests after a second, want 1", n)
	}
}

// A user can't multiply the rate with more keys, or write more with larger requests.
func TestRateOfAUser(t *testing.T) {
	tier.Invariant(t)
	now := time.Unix(1_700_000_000, 0)
	g := newGate(t, 1, &now)
	request := func(key string) *http.Request {
		r, _ := http.NewRequestWithContext(withCredential(t.Context(),
			Principal{User: "ann", Role: model.RoleMember, Key: key}, session{}), http.MethodPost, "/", nil)
		return r
	}
	allowed := 0
	for key := range 10 {
		for g.checkRate(request(strconv.Itoa(key))) == nil {
			allowed++
		}
	}
	if want := 10 * userRateFactor; allowed != want {
		t.Errorf("ten keys may send %d requests at once, want %d", allowed, want)
	}
	now = now.Add(time.Hour)
	if err := g.checkRate(request("large")); err != nil {
		t.Fatal(err)
	}
	g.ChargeBody(request("large"), 10*bytesPerRequest)
	if g.checkRate(request("large")) == nil {
		t.Error("after a large body another request is allowed at once")
	}
}

// An admin of a workspace can have keys in the names of others. Such keys don't use up what these
// users may do elsewhere, and many names don't give more.
func TestRateOfAWorkspace(t *testing.T) {
	tier.Invariant(t)
	now := time.Unix(1_700_000_000, 0)
	g := newGate(t, 1, &now)
	request := func(user, workspace string) *http.Request {
		caller := Principal{User: user, Role: model.RoleMember, Key: user + workspace, Workspace: workspace}
		r, _ := http.NewRequestWithContext(withCredential(t.Context(), caller, session{}), http.MethodPost, "/", nil)
		return r
	}
	allowed := 0
	for n := range 1000 {
		if g.checkRate(request("user"+strconv.Itoa(n), "w")) == nil {
			allowed++
		}
	}
	if want := 10 * workspaceRateFactor; allowed != want {
		t.Errorf("%d requests in the names of many users, want %d", allowed, want)
	}
	own := request("user1", "")
	if err := g.checkRate(own); err != nil {
		t.Errorf("user1 can't work elsewhere any more: %v", err)
	}
	g.ChargeBody(own, 1_000_000*bytesPerRequest) // the request has used one of ten tokens, and the body uses ten
	if now = now.Add(2*time.Second - time.Microsecond); g.checkRate(own) == nil {
		t.Error("a body of 15 GiB counts for nothing")
	}
	if now = now.Add(time.Microsecond); g.checkRate(own) != nil {
		t.Error("after a large body, a user has to wait for more than a burst")
	}
}

// TestRateChanges checks that a new rate applies to a known caller, and that the same rate gives no new burst.
func TestRateChanges(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	var r rateLimiter
	for _, step := range []struct{ perSecond, want int }{{1, 10}, {1, 0}, {3, 30}, {0, 100}, {1, 10}} {
		r.setRate(step.perSecond)
		allowed := 0
		for allowed < 100 && r.allow("ann", now) {
			allowed++
		}
		if allowed != step.want {
			t.Errorf("%d of 100 requests pass at %d per second, want %d", allowed, step.perSecond, step.want)
		}
	}
}

// Only callers with a full burst are forgotten, and only callers with a credential have a rate.
func TestWhoHasARate(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	g := newGate(t, 1, &now)
	g.rateLimiter.allow("idle", now)
	g.rateLimiter.allow("busy", now.Add(burstWindow))
	g.rateLimiter.allow("new", now.Add(burstWindow+1))
	if callers := g.rateLimiter.callers; callers["idle"] != nil || callers["busy"] == nil {
		t.Errorf("callers after the clean-up: %v", callers)
	}
	onSocket := newRequest("GET", "/").WithContext(WithPrincipal(t.Context(), Principal{User: "ann", Role: model.RoleMember}))
	if rates := g.ratesOf(onSocket); rates != nil {
		t.Errorf("a caller on the control socket has the rates %v", rates)
	}
}
