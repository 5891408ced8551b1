package access

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/api/apitest"
	"berth/internal/connlimit"
	"berth/model"
)

// newGate returns the gate of a server whose clock shows *now.
func newGate(t *testing.T, requestsPerSecond int, now *time.Time) *Gate {
	t.Helper()
	g, err := New(Config{RequestsPerSecond: requestsPerSecond}, API{Cluster: apitest.NewCluster(t), Now: func() time.Time { return *now }})
	if err != nil {
		t.Fatal(err)
	}
	return g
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

func TestKeyUsageBoundary(t *testing.T) {
	used := time.Unix(1_700_000_000, 0)
	for after, want := range map[time.Duration]int{keyUsagePrecision - 1: 0, keyUsagePrecision: 1} {
		var u keyUsage
		u.record(&model.Key{ID: "k", LastUsedAt: used}, used.Add(after))
		if got := len(u.takeAll()); got != want {
			t.Errorf("%s after the last use, %d uses are recorded, want %d", after, got, want)
		}
	}
}

// A user can't multiply the rate with more keys, or write more with larger requests.
func TestRateOfAUser(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	g := newGate(t, 1, &now)
	request := func(key string) *http.Request {
		r, _ := http.NewRequestWithContext(withCredential(t.Context(), Principal{User: "ann", Role: model.RoleMember, Key: key}, session{}), http.MethodPost, "/", nil)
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

// Cluster admins get an answer while members hold all connections.
func TestAdminsAlwaysGetAConnection(t *testing.T) {
	g := newGate(t, 0, new(time.Time))
	held, end := make(chan bool), make(chan bool)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller := Principal{User: r.URL.Path, Role: model.Role(r.URL.RawQuery)}
		if g.identifyCaller(r.WithContext(WithPrincipal(r.Context(), caller))) != nil {
			w.WriteHeader(http.StatusTooManyRequests)
		} else if caller.Role == model.RoleMember {
			held <- true
			<-end
		}
	}))
	connlimit.Watch(server.Config)
	server.Listener = connlimit.New(4).Listen(server.Listener)
	server.Start()
	defer server.Close()
	get := func(caller string) int {
		res, err := server.Client().Get(server.URL + caller)
		if err != nil {
			t.Error(err)
			return 0
		}
		_ = res.Body.Close()
		return res.StatusCode
	}
	var members sync.WaitGroup
	for n := range 4 {
		members.Go(func() { get("/user" + strconv.Itoa(n) + "?member") })
		<-held
	}
	if status := get("/root?cluster_admin"); status != http.StatusOK {
		t.Errorf("a cluster admin gets status %d", status)
	}
	close(end)
	members.Wait()
}

// The visitors of many public pages together have as many connections as one user.
func TestPublicPagesLeaveConnections(t *testing.T) {
	g := newGate(t, 0, new(time.Time))
	admitted, end := make(chan bool), make(chan bool)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, err := g.admitVisitor(r, pageName{}, &model.Instance{ID: r.URL.Path, Spec: model.RunSpec{Page: model.PagePublic}})
		admitted <- err == nil
		<-end
	}))
	connlimit.Watch(server.Config)
	server.Listener = connlimit.New(8).Listen(server.Listener)
	server.Start()
	defer server.Close()
	var visitors sync.WaitGroup
	total := 0
	for n := range 8 {
		visitors.Go(func() {
			if res, err := server.Client().Get(server.URL + "/" + strconv.Itoa(n)); err == nil {
				_ = res.Body.Close()
			}
		})
		if <-admitted {
			total++
		}
	}
	close(end)
	visitors.Wait()
	if total != 2 {
		t.Errorf("visitors of public pages have %d of 8 connections, want 2", total)
	}
}

func TestLimitNames(t *testing.T) {
	g := newGate(t, 0, new(time.Time))
	for _, test := range []struct {
		workspace string
		want      string
	}{{"", "user ann"}, {"01980000-0000-7000-8000-000000000002", "workspace default, user ann in workspace default"}} {
		if got := strings.Join(g.limitNames(Principal{User: "ann", Workspace: test.workspace}), ", "); got != test.want {
			t.Errorf("a key for workspace %q: %s, want %s", test.workspace, got, test.want)
		}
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
