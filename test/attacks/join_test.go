package attacks

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"berth/cluster"
	"berth/cluster/trust"
	"berth/model"
	"berth/state"
	"berth/test/support/daemon"
	"berth/test/support/ports"
	"berth/test/support/tier"
)

// joinHost makes a new data directory a member of the daemon's cluster, as berthd join does.
func joinHost(t *testing.T, d *daemon.Daemon, role, name string) (dir string, used *model.IssuedJoinToken) {
	t.Helper()
	used, err := d.Client.CreateJoinToken(t.Context(), model.CreateJoinTokenRequest{Role: role})
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	if _, err := cluster.Join(t.Context(), cluster.JoinConfig{Dir: dir, Server: used.Address, Token: used.Token, Name: name, Listen: "127.0.0.1:1"}); err != nil {
		t.Fatal(err)
	}
	return dir, used
}

// askToJoin sends a request to join with any certificate, and returns the answer or the error.
func askToJoin(t *testing.T, address string, request map[string]any, certificates ...tls.Certificate) string {
	t.Helper()
	body, err := json.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	dialer := &tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"berth-join"}, Certificates: certificates}}
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "tcp", address)
		}}}
	res, err := c.Post("https://server/join", "application/json", bytes.NewReader(body))
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(answer)
}

// TestReplayedJoin repeats the join of a server with everything that a stranger can know: the
// token from the operator's terminal, and the certificate that the server shows to anyone. The
// answer to the server has the keys of the cluster.
func TestReplayedJoin(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	d := daemon.New(t, "--tls-listen", ports.Reserve(t))
	d.Up()
	dir, used := joinHost(t, d, trust.Server, "host-2")
	own, err := trust.LoadIdentity(filepath.Join(dir, "node.pem"))
	if err != nil {
		t.Fatal(err)
	}
	token, err := trust.ParseToken(used.Token)
	if err != nil {
		t.Fatal(err)
	}
	public, err := x509.MarshalPKIXPublicKey(own.Certificate().PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	request := map[string]any{"token": token.ID, "secret": token.Secret, "node": own.Peer().Node, "name": "host-2", "role": trust.Server,
		"address": "127.0.0.1:1", "key": public, "version": state.Version, "now": time.Now()}

	outsider, err := trust.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	authority, err := trust.NewAuthority(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	chain, err := authority.Issue(outsider.Public(), own.Peer(), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	forged, err := trust.NewIdentity(outsider, chain)
	if err != nil {
		t.Fatal(err)
	}
	for name, certificates := range map[string][]tls.Certificate{
		"no certificate":           nil,
		"a certificate of its own": {{Certificate: [][]byte{forged.Certificate().Raw}, PrivateKey: outsider}},
		"the server's certificate": {{Certificate: [][]byte{own.Certificate().Raw}, PrivateKey: outsider}},
	} {
		if answer := askToJoin(t, used.Address, request, certificates...); strings.Contains(answer, `"keys"`) || strings.Contains(answer, `"chain"`) {
			t.Errorf("a stranger with %s gets %s", name, answer)
		}
	}
	// The server itself may ask again, because it may have lost the answer.
	if answer := askToJoin(t, used.Address, request,
		tls.Certificate{Certificate: [][]byte{own.Certificate().Raw}, PrivateKey: own.Key()}); !strings.Contains(answer, `"keys"`) {
		t.Errorf("the server asks again and gets %s", answer)
	}
}

// TestRefusedTokenKeepsThePortClosed asks for a join token without the right to create one.
func TestRefusedTokenKeepsThePortClosed(t *testing.T) {
	tier.Invariant(t)
	t.Parallel()
	address := ports.Reserve(t)
	d := daemon.New(t, "--tls-listen", address)
	d.Up()
	if _, err := d.As("eve", model.RoleMember).CreateJoinToken(t.Context(),
		model.CreateJoinTokenRequest{Role: trust.Worker}); model.CodeOf(err) != model.CodeDenied {
		t.Errorf("a member creates a join token: %v", err)
	}
	if conn, err := net.Dial("tcp", address); err == nil {
		conn.Close()
		t.Error("the port for other hosts is open after a refused request")
	}
	if m, err := cluster.LoadJoinState(d.Data()); err != nil || m.Address != "" {
		t.Errorf("the port opens at the next start: %+v, %v", m, err)
	}
}
