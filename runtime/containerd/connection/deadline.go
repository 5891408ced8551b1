package connection

import (
	"context"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// gRPC sends each call's deadline to containerd, which may report a timeout just before the caller's own context
// expires. The interceptors in this file hold back such an error until the context has expired too, so that callers can
// rely on ctx.Err to tell why a call failed.

// awaitDeadline returns err unchanged, unless it arrived after ctx's deadline. In that case, it waits for ctx to
// expire and returns the context's error instead.
func awaitDeadline(ctx context.Context, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	deadline, ok := ctx.Deadline()
	if !ok || time.Now().Before(deadline) {
		return err
	}

	<-ctx.Done()
	return status.FromContextError(ctx.Err()).Err()
}

func interceptCall(
	ctx context.Context, method string, in, out any, conn *grpc.ClientConn,
	invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	err := invoke(ctx, method, in, out, conn, options...)
	return awaitDeadline(ctx, err)
}

func interceptStream(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		return nil, awaitDeadline(ctx, err)
	}
	return deadlineStream{stream, ctx}, nil
}

// deadlineStream applies awaitDeadline to a stream's receive errors.
type deadlineStream struct {
	grpc.ClientStream
	ctx context.Context
}

func (s deadlineStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	return awaitDeadline(s.ctx, err)
}
