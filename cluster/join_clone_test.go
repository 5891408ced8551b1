package cluster

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/cluster/trust"
)

// TestClonesJoin checks that hosts that were cloned after the first start of berthd become different nodes,
// and that a repeated request of a host gets the same new id.
func TestClonesJoin(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		template := startServer(t, "template", t.TempDir())
		waitReady(t, template.Cluster)
		template.stop()
		i := c.invite(trust.Worker, 2)
		nodes := map[string]bool{template.cfg.NodeID: true}
		for _, name := range []string{"gpu-1", "gpu-2"} {
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(template.cfg.Dir)); err != nil {
				t.Fatal(err)
			}
			j := JoinConfig{Dir: dir, Server: i.Address, Token: i.Token, Name: name}
			first, _, err := j.request(trust.Token{Role: trust.Worker}) // an attempt without an answer
			if err != nil {
				t.Fatal(err)
			}
			if _, err := joinWithLeader(j); err != nil {
				t.Fatal(err)
			}
			id, err := LoadNodeID(dir)
			if err != nil || nodes[id] || id != first.Node || c.View().Node(id) == nil || c.View().Node(id).Name != name {
				t.Errorf("%s joined as %s, %v; its first attempt was as %s, and the others are %v", name, id, err, first.Node, nodes)
			}
			nodes[id] = true
			if _, err := os.Lstat(filepath.Join(dir, joiningSubdir)); err == nil {
				t.Errorf("%s still has %s", name, joiningSubdir)
			}
		}
	})
}

// TestCopyOfAWorker checks that a copy of a connected worker ends with the reason, and that the worker stays
// connected; and that the worker may connect again after a restart.
func TestCopyOfAWorker(t *testing.T) {
	onMemnet(t, func(t *testing.T) {
		c := startFirstServer(t)
		i, original, copied := c.invite(trust.Worker, 1), t.TempDir(), t.TempDir()
		if _, err := joinWithLeader(JoinConfig{Dir: original, Server: i.Address, Token: i.Token, Name: "gpu-1"}); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(os.CopyFS(copied, os.DirFS(original)), os.Chmod(filepath.Join(copied, identityFile), 0o600)); err != nil {
			t.Fatal(err)
		}
		run := func(dir string) (ended chan error, stop func()) {
			w, err := OpenWorker(dir, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			w.SetAgent(nil)
			ctx, cancel := context.WithCancel(t.Context())
			ended = make(chan error, 1)
			go func() { ended <- w.Run(ctx) }()
			return ended, cancel
		}
		node, err := LoadNodeID(original)
		if err != nil {
			t.Fatal(err)
		}
		connected := func() bool { return c.network.mesh.newest(node) != nil }
		first, stop := run(original)
		eventually(t, "the worker is connected", connected)
		second, _ := run(copied)
		if err := <-second; !errors.Is(err, errDuplicate) {
			t.Errorf("the copy ended with %v", err)
		}
		eventually(t, "only the worker is connected", func() bool {
			c.network.mesh.mu.Lock()
			defer c.network.mesh.mu.Unlock()
			return len(c.network.mesh.conns[node]) == 1
		})
		stop()
		if err := <-first; err != nil {
			t.Errorf("the worker ended with %v", err)
		}
		again, stop := run(original)
		eventually(t, "the worker is connected again", connected)
		stop()
		if err := <-again; err != nil {
			t.Errorf("after a restart, the worker ended with %v", err)
		}
	})
}

// longAnswer answers each request with a text of this length.
type longAnswer int

func (n longAnswer) RoundTrip(*http.Request) (*http.Response, error) {
	text := io.MultiReader(strings.NewReader(`"`), io.LimitReader(letters{}, int64(n)), strings.NewReader(`"`))
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(text)}, nil
}

type letters struct{}

func (letters) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 'x'
	}
	return len(p), nil
}

// TestLongProcessName checks that a worker can't use up the memory of a server with the name of its process.
func TestLongProcessName(t *testing.T) {
	for n, valid := range map[int]bool{maxProcessID: true, maxProcessID + 1: false, 8 << 20: false} {
		conn := &peerConn{client: &http.Client{Transport: longAnswer(n)}}
		if got, err := (&mesh{}).fetchProcessID(t.Context(), conn); (err == nil) != valid || valid != (len(conn.processID) == n) {
			t.Errorf("a name of %d bytes: %d, %v", n, len(got), err)
		}
	}
}
