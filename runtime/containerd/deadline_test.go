package containerd

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"google.golang.org/grpc"

	"berth/runtime/containerd/connection"
	"berth/test/support/testenv"
)

// lateContext is a context whose timer fires after its deadline, as on a busy host.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c lateContext) Deadline() (time.Time, bool) { return c.deadline, true }

func TestContainerdNeverReportsADeadlineFirst(t *testing.T) {
	listener, err := net.Listen("unix", filepath.Join(testenv.SocketDir(t), "s"))
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		<-stream.Context().Done()
		return errors.New("the shim has given up")
	}))
	go server.Serve(listener)
	defer server.Stop()
	client, err := connection.Open(listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for name, call := range map[string]func(context.Context) error{
		"call": func(ctx context.Context) error {
			_, err := client.Version(ctx)
			return err
		},
		"stream": func(ctx context.Context) error {
			return client.ContentStore().Walk(ctx, func(content.Info) error { return nil })
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		err := connection.Native(call(lateContext{ctx, time.Now().Add(50 * time.Millisecond)}))
		if ctx.Err() == nil || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: error %v, and the context says %v", name, err, ctx.Err())
		}
		cancel()
	}
}
