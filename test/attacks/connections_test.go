package attacks

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"berth/api/client"
	"berth/cluster"
	"berth/cluster/trust"
	"berth/internal/connlimit"
	"berth/model"
	"berth/model/process"
	"berth/test/support/daemon"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// TestUnauthenticatedClients attacks the ports of a daemon without an API key.
func TestUnauthenticatedClients(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	port := ports.Reserve(t)
	d := daemon.New(t, "--tls-listen", port, "--tls-api=true", "--limits-connections", "64")
	d.Up()
	member := d.As("eve", model.RoleMember)
	t.Run("half-sent bodies", func(t *testing.T) { holdAllConnections(t, d, member, port) })
	t.Run("wrong join tokens", func(t *testing.T) { guessJoinTokens(t, d) })
	t.Run("streams of one connection", func(t *testing.T) { openManyStreams(t, d, port) })
}

// openManyStreams opens event streams on HTTP/2 connections, each of which can have hundreds. A member may have a
// quarter of the open requests that --limits-connections allows.
func openManyStreams(t *testing.T, d *daemon.Daemon, port string) {
	d.As("mallory", model.RoleMember)
	key, err := d.Client.CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyUser, User: "mallory"})
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true}}
	defer web.CloseIdleConnections()
	const allowed = 64 / 4
	for i := range 2 * allowed {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+port+"/berth/v1/events/stream?after=now", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+key.Secret)
		res, err := web.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if want := map[bool]int{true: http.StatusOK, false: http.StatusTooManyRequests}[i < allowed]; res.StatusCode != want || res.ProtoMajor != 2 {
			t.Fatalf("stream %d: %s %s, want status %d", i+1, res.Proto, res.Status, want)
		}
	}
}

const halfPost = "POST /berth/v1/workspaces HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\n{"

// holdAllConnections sends the beginnings of requests from several addresses, on as many
// connections as a port has for strangers. A member and the control socket still get answers.
func holdAllConnections(t *testing.T, d *daemon.Daemon, member *client.Client, port string) {
	hold := func(from, server string, withTLS bool) net.Conn {
		dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		conn, err := dialer.DialContext(t.Context(), "tcp", server)
		if err != nil {
			t.Error(err)
			return nil
		}
		t.Cleanup(func() { conn.Close() })
		if withTLS {
			conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
		}
		_, _ = io.WriteString(conn, halfPost) // fails if the server has closed the connection for a newer one
		return conn
	}
	var unauthenticated sync.WaitGroup
	for _, from := range []string{"127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.5"} {
		unauthenticated.Go(func() {
			for i := range connlimit.MaxPerAddress {
				hold(from, d.HTTP, false)
				hold(from, port, i%16 == 0)
			}
		})
	}
	unauthenticated.Wait()
	for range 3 {
		if _, err := member.Instances.List(t.Context(), client.ListOptions{}); err != nil {
			t.Errorf("a member on the plain port: %v", err)
		}
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	if res, err := web.Get("https://" + port + "/livez"); err != nil {
		t.Errorf("a newcomer on the TLS port: %v", err)
	} else {
		res.Body.Close()
	}
	if _, err := d.Client.Status(t.Context()); err != nil {
		t.Errorf("the control socket: %v", err)
	}
	for _, withTLS := range []bool{false, true} {
		server := map[bool]string{false: d.HTTP, true: port}[withTLS]
		answer, _ := io.ReadAll(hold("127.0.0.1", server, withTLS)) // ends with the connection
		if !strings.HasPrefix(string(answer), "HTTP/1.1 401 ") {
			t.Errorf("a half-sent body, with TLS %v: %.80q", withTLS, answer)
		}
	}
}

// guessJoinTokens sends wrong join tokens, which must not write to the log.
func guessJoinTokens(t *testing.T, d *daemon.Daemon) {
	token, err := d.Client.CreateJoinToken(t.Context(), model.CreateJoinTokenRequest{Role: model.NodeWorker})
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := trust.ParseToken(token.Token)
	if err != nil {
		t.Fatal(err)
	}
	guess := cluster.JoinConfig{Dir: t.TempDir(), Server: token.Address, Name: "n"}
	index := func() uint64 {
		w, err := d.Client.Workspaces.Create(t.Context(), model.CreateWorkspaceRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return w.ModifyIndex
	}
	const guesses = 100
	before := index()
	for range guesses {
		wrong := trust.NewToken(model.NodeWorker, parsed.Authority)
		wrong.ID = parsed.ID
		guess.Token = wrong.Text()
		if _, err := cluster.Join(t.Context(), guess); model.CodeOf(err) != model.CodeDenied {
			t.Fatalf("a wrong token: %v", err)
		}
	}
	if written := index() - before; written > guesses/2 { // the daemon itself writes some
		t.Errorf("%d wrong tokens have written %d log entries", guesses, written)
	}
}

// TestFullWorkspace lets a member fill the state with stopped instances, and an admin of the
// workspace nest its settings so deeply that programs can't read the list of workspaces.
func TestFullWorkspace(t *testing.T) {
	tier.Full(t, "busy")
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t)
	d.Up()
	d.Prepare()
	eve := d.As("eve", model.RoleAdmin)
	large := model.Template{Name: "large"}
	for i := range 8 {
		large.Env = append(large.Env, process.EnvVar{Name: fmt.Sprint("A", i), Value: strings.Repeat("x", 31<<10)})
	}
	d.CreateTemplate(large)
	for i := 0; ; i++ {
		n := daemon.NewInstance(fmt.Sprint("i", i), "large", 0)
		n.Start = new(bool)
		_, err := eve.Instances.Create(t.Context(), n)
		if err == nil && i < 1000 {
			continue
		}
		if model.CodeOf(err) != model.CodeConflict || !strings.Contains(err.Error(), "64 MiB") {
			t.Errorf("after %d instances: %v", i, err)
		}
		break
	}
	for _, depth := range []int{model.MaxJSONDepth, 9999} {
		deep := json.RawMessage(`{"a":` + strings.Repeat("[", depth) + strings.Repeat("]", depth) + `}`)
		if _, err := eve.Workspaces.Update(t.Context(), "default", model.UpdateWorkspaceRequest{Settings: deep}, 0); err == nil {
			t.Errorf("settings with %d levels were accepted", depth+1)
		}
	}
	if _, err := eve.Workspaces.List(t.Context(), client.ListOptions{}); err != nil {
		t.Errorf("the list of workspaces: %v", err)
	}
}
