package runio

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
	"berth/runtime"
)

// fullBacklog is a running service that drops SYNs until a time.
type fullBacklog struct {
	runtime.Networks
	Runs
	t          *testing.T
	until      time.Time
	handshakes atomic.Int32
}

func (*fullBacklog) CheckRunning(context.Context, string) error { return nil }
func (*fullBacklog) AdmitRequest(string) error                  { return nil }

func (b *fullBacklog) Dial(ctx context.Context, _ string, _ int) (net.Conn, error) {
	if b.handshakes.Add(1) > 1 {
		b.t.Error("concurrent handshakes")
	}
	defer b.handshakes.Add(-1)
	if time.Now().Before(b.until) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, _ := net.Pipe()
	return conn, nil
}

func TestRequestsWaitForTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		service := &fullBacklog{t: t, until: time.Now().Add(maxBacklogWait + time.Second)}
		s := New(Config{Runs: service, Networks: service})
		var requests sync.WaitGroup
		for range 3 {
			requests.Go(func() {
				if _, err := s.Dial(t.Context(), "run", 80, model.PortRequest); model.CodeOf(err) != model.CodeTooManyRequests {
					t.Errorf("want an error that the proxy waits out, got %v", err)
				}
				if _, err := s.Dial(t.Context(), "run", 80, model.PortRequest); err != nil {
					t.Error(err)
				}
			})
		}
		requests.Wait()
		if open := s.OpenRequests("run"); open != 3 {
			t.Errorf("%d open requests, want 3", open)
		}
	})
}
