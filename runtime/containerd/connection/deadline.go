package connection

import (
	"context"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// gRPC sends the deadline of a call to containerd, which may report the deadline before the timer of the caller's context
// has fired. The interceptors in this file wait for that timer, so callers can ask ctx.Err() why a call has failed.

// awaitDeadline returns the error of ctx in place of an error that has arrived after the deadline of ctx.
func awaitDeadline(ctx context.Context, err error) error {
	if deadline, ok := ctx.Deadline(); err == nil || err == io.EOF || !ok || time.Now().Before(deadline) {
		return err
	}
	<-ctx.Done()
	return status.FromContextError(ctx.Err()).Err()
}

func interceptCall(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	return awaitDeadline(ctx, invoke(ctx, method, in, out, conn, options...))
}

func interceptStream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		return nil, awaitDeadline(ctx, err)
	}
	return deadlineStream{stream, ctx}, nil
}

type deadlineStream struct {
	grpc.ClientStream
	ctx context.Context
}

func (s deadlineStream) RecvMsg(m any) error { return awaitDeadline(s.ctx, s.ClientStream.RecvMsg(m)) }
