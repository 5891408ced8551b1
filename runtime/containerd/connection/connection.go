// Package connection connects to containerd and translates its errors.
package connection

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/status"

	"berth/internal/message"
	"berth/runtime"
)

// connectTimeout limits an attempt to connect to containerd, and the pause between two attempts.
const connectTimeout = time.Second

// Client is a client of containerd.
type Client struct {
	*client.Client
	address string // of the socket
}

// Open returns a client that connects at its first call. The default dialer of containerd's
// client waits until the socket exists and ignores the end of the context. The dialer here returns
// an error at once.
func Open(address string, options ...client.Opt) (*Client, error) {
	retry := backoff.DefaultConfig
	retry.BaseDelay = 20 * time.Millisecond
	retry.MaxDelay = connectTimeout
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", address)
	}

	c, err := client.New(address, append(options, client.WithExtraDialOpts([]grpc.DialOption{
		grpc.WithContextDialer(dial),
		grpc.WithChainUnaryInterceptor(interceptCall),
		grpc.WithChainStreamInterceptor(interceptStream),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: connectTimeout}),
	}))...)

	if err != nil {
		return nil, err
	}
	return &Client{Client: c, address: address}, nil
}

// WrapError adds a description to an error of containerd and wraps the corresponding error of
// package runtime, if there is one. The end of the caller's context doesn't become
// runtime.ErrUnavailable. If err is nil, the result is nil.
func (c *Client) WrapError(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}

	what := fmt.Sprintf(format, args...)
	err = Native(err)
	switch {
	case errdefs.IsNotFound(err):
		return fmt.Errorf("%s: %w: %w", what, runtime.ErrNotFound, err)
	case errdefs.IsAlreadyExists(err):
		return fmt.Errorf("%s: %w: %w", what, runtime.ErrExists, err)
	case errdefs.IsInvalidArgument(err):
		return fmt.Errorf("%s: %w: %w", what, runtime.ErrInvalid, err)
	case IsDiskFull(err):
		return fmt.Errorf("%s: %w: %w", what, runtime.ErrNoSpace, err)
	case IsUnavailable(err):
		return message.Errorf("%s: no response from containerd at %s: %w: %w", what, c.address, runtime.ErrUnavailable, err).
			Advise("Check that containerd is running")
	}
	return fmt.Errorf("%s: %w", what, err)
}

// IsNotFound reports whether an error means that containerd doesn't have an object.
func IsNotFound(err error) bool { return errdefs.IsNotFound(Native(err)) }

// IgnoreNotFound returns nil if IsNotFound is true, and otherwise err.
func IgnoreNotFound(err error) error {
	if IsNotFound(err) {
		return nil
	}
	return err
}

// IsUnavailable reports whether an error means that containerd doesn't answer. The end of the
// caller's context has another cause and doesn't count.
func IsUnavailable(err error) bool {
	err = Native(err)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return false
	}
	return errdefs.IsUnavailable(err) || strings.Contains(err.Error(), "error reading from server: EOF")
}

// Native converts a gRPC status to the corresponding error of package errdefs. Parts of
// containerd's client return converted errors; a second conversion would lose their class.
func Native(err error) error {
	if _, ok := status.FromError(err); ok {
		return errgrpc.ToNative(err)
	}
	return err
}

// IsDiskFull reports whether the text of an error says that a disk or a quota is full. containerd
// returns errors of the kernel as text.
func IsDiskFull(err error) bool {
	return strings.Contains(err.Error(), unix.ENOSPC.Error()) || strings.Contains(err.Error(), unix.EDQUOT.Error())
}
