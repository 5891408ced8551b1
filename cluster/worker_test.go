package cluster

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/nodeapi"
)

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// After a request without an answer in time, a worker asks the next server.
func TestWorkerLeavesSilentServer(t *testing.T) {
	joinState, err := openJoinState(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := joinState.update(func(m *JoinState) {
		m.Servers = []nodeapi.ServerAddress{{Node: "silent"}, {Node: "s2"}}
	}); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		w := &Worker{joinState: joinState, mesh: &mesh{notifier: &notifier{}}}
		w.mesh.add("silent", &peerConn{client: &http.Client{Transport: transportFunc(func(r *http.Request) (*http.Response, error) {
			<-r.Context().Done()
			return nil, r.Context().Err()
		})}})
		w.mesh.add("s2", &peerConn{client: &http.Client{Transport: transportFunc(func(*http.Request) (*http.Response, error) {
			answer := httptest.NewRecorder()
			_, _ = answer.WriteString("{}")
			return answer.Result(), nil
		})}})
		for request, answered := range []bool{false, true, true} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := w.callServer(ctx, "/", struct{}{}, nil); (err == nil) != answered {
				t.Errorf("request %d: %v", request, err)
			}
			cancel()
		}
	})
}
