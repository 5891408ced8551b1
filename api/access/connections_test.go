package access

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/internal/connlimit"
	"berth/model"
	"berth/test/support/tier"
)

// Cluster admins get an answer while members hold all connections.
func TestAdminsAlwaysGetAConnection(t *testing.T) {
	g := newGate(t, 0, new(time.Time))
	held, end := make(chan bool), make(chan bool)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller := Principal{User: r.URL.Path, Role: model.Role(r.URL.RawQuery)}
		if g.limitConnections(r.WithContext(WithPrincipal(r.Context(), caller)), toAPI) != nil {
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
func TestPublicWebAppsLeaveConnections(t *testing.T) {
	tier.Invariant(t)
	g := newGate(t, 0, new(time.Time))
	admitted, end := make(chan bool), make(chan bool)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, err := g.admitVisitor(r, webAppName{}, &model.Instance{ID: r.URL.Path, Spec: model.RunSpec{WebAccess: model.WebPublic}}, nil)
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

func TestCallsToServicesLeaveRoomForTheAPI(t *testing.T) {
	g := newGate(t, 0, new(time.Time))
	server, limiter := &http.Server{}, connlimit.New(4)
	connlimit.Watch(server)
	connect := func(to string) error {
		pipe, _ := net.Pipe()
		conn := limiter.Add(pipe)
		t.Cleanup(func() { _ = conn.Close() })
		ctx := WithPrincipal(server.ConnContext(t.Context(), conn), Principal{User: "anna", Role: model.RoleMember})
		return g.limitConnections(httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil), to)
	}
	if first, second, api := connect(toServices), connect(toServices), connect(toAPI); first != nil || second == nil || api != nil {
		t.Errorf("want only the second call refused: %v, %v, %v", first, second, api)
	}
}
