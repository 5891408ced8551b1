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

// connectTimeout limits both an attempt to connect to containerd and the delay between attempts.
const connectTimeout = time.Second

// Client is a containerd client that can translate containerd's errors.
type Client struct {
	*client.Client
	address string // socket path
}

// Open returns a client for the containerd socket at address. The client connects on first use.
func Open(address string, options ...client.Opt) (*Client, error) {
	retry := backoff.DefaultConfig
	retry.BaseDelay = 20 * time.Millisecond
	retry.MaxDelay = connectTimeout

	// containerd's default dialer waits for the socket to appear, and ignores cancellation. This one fails right away.
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", address)
	}
	dialOptions := []grpc.DialOption{
		grpc.WithContextDialer(dial),
		grpc.WithChainUnaryInterceptor(interceptCall),
		grpc.WithChainStreamInterceptor(interceptStream),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: connectTimeout}),
	}
	options = append(options, client.WithExtraDialOpts(dialOptions))

	c, err := client.New(address, options...)
	if err != nil {
		return nil, err
	}
	return &Client{Client: c, address: address}, nil
}

// WrapError prefixes a containerd error with a description. If package runtime has a matching error, such as
// runtime.ErrNotFound, the result wraps that too. A canceled or expired context never becomes runtime.ErrUnavailable.
// WrapError returns nil if err is nil.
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
		return message.Errorf("%s: no response from containerd at %s: %w: %w",
			what, c.address, runtime.ErrUnavailable, err).
			Advise("Check that containerd is running")
	}
	return fmt.Errorf("%s: %w", what, err)
}

// IsNotFound reports whether err means that an object doesn't exist in containerd.
func IsNotFound(err error) bool { return errdefs.IsNotFound(Native(err)) }

// IsFrozen reports whether runc refused to start a process because its container is frozen. containerd only passes on
// the text of runc's errors.
func IsFrozen(err error) bool {
	return err != nil && strings.Contains(err.Error(), "exec failed: cannot exec in a paused container")
}

// IgnoreNotFound returns nil if err satisfies IsNotFound, and err otherwise.
func IgnoreNotFound(err error) error {
	if IsNotFound(err) {
		return nil
	}
	return err
}

// IsUnavailable reports whether err means that containerd isn't responding. A canceled or expired context doesn't
// count, because containerd isn't the cause.
func IsUnavailable(err error) bool {
	err = Native(err)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return false
	}
	return errdefs.IsUnavailable(err) || strings.Contains(err.Error(), "error reading from server: EOF")
}

// Native converts a gRPC status to the matching errdefs error, and returns other errors unchanged. Some methods of
// containerd's client have already converted their errors, and a second conversion would lose the kind of error.
func Native(err error) error {
	if _, ok := status.FromError(err); ok {
		return errgrpc.ToNative(err)
	}
	return err
}

// IsDiskFull reports whether err means that a disk is full or a quota is exceeded. It matches on the message, because
// containerd returns kernel errors as text.
func IsDiskFull(err error) bool {
	return strings.Contains(err.Error(), unix.ENOSPC.Error()) || strings.Contains(err.Error(), unix.EDQUOT.Error())
}
