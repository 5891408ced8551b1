package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"berth/runtime"
)

// Dial implements runtime.Networks. It connects to a TCP port on 127.0.0.1 inside the network namespace of a container.
func (n *Networks) Dial(ctx context.Context, id string, port int) (net.Conn, error) {
	// Only creating the socket has to happen inside the namespace.
	socket := -1
	err := n.inAttachment(id, func() (err error) {
		socket, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		return err
	})
	if err != nil {
		return nil, err
	}

	conn, err := connect(ctx, os.NewFile(uintptr(socket), "socket"), port)
	if err != nil {
		return nil, fmt.Errorf("network %s: connect to port %d: %w", id, port, err)
	}
	return conn, nil
}

// Listen implements runtime.Networks. It listens on a TCP port on 127.0.0.1 inside a container's network namespace.
func (n *Networks) Listen(ctx context.Context, id string, port int) (l net.Listener, err error) {
	err = n.inAttachment(id, func() (err error) {
		var config net.ListenConfig
		l, err = config.Listen(ctx, "tcp4", fmt.Sprint("127.0.0.1:", port))
		return err
	})
	return l, err
}

// inAttachment runs do in the network namespace of the attachment (one container's network) with the given ID.
func (n *Networks) inAttachment(id string, do func() error) error {
	if err := checkID(id); err != nil {
		return err
	}
	if !isNetNS(n.nsPath(id)) {
		return fmt.Errorf("network %s: %w", id, runtime.ErrNotFound)
	}
	if err := inNetNS(n.nsPath(id), do); err != nil {
		return fmt.Errorf("network %s: %w", id, err)
	}
	return nil
}

// connect connects socket to a loopback port in the socket's own network namespace. It always closes socket, and
// returns a connection with its own descriptor.
//
// A socket stays in the namespace where it was created, so connect can wait in Go's poller without blocking a thread.
// Otherwise, a process that listens but never accepts could tie up one thread per call, and Go crashes at 10,000
// threads.
func connect(ctx context.Context, socket *os.File, port int) (net.Conn, error) {
	defer socket.Close()

	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, err
	}

	// Interrupt the wait if ctx is canceled. Setting the deadline fails only once the socket is closed.
	stop := context.AfterFunc(ctx, func() { _ = socket.SetWriteDeadline(time.Now()) })
	defer stop()

	target := &unix.SockaddrInet4{Port: port, Addr: [4]byte{127, 0, 0, 1}}
	started := false
	var connectErr error

	// Write calls the function right away, and again whenever the socket is writable, until it returns true.
	err = raw.Write(func(fd uintptr) (done bool) {
		if !started {
			started = true
			connectErr = unix.Connect(int(fd), target)
			return !errors.Is(connectErr, unix.EINPROGRESS)
		}
		done, connectErr = connectResult(int(fd))
		return done
	})
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil || connectErr != nil {
		return nil, errors.Join(err, connectErr)
	}

	return net.FileConn(socket)
}

// connectResult reports whether a nonblocking connect has finished, and its error if it failed. The kernel can wake the
// caller before the attempt is over.
func connectResult(fd int) (done bool, err error) {
	code, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR)
	if err != nil {
		return true, err
	}
	if code != 0 {
		return true, unix.Errno(code)
	}

	// Getpeername succeeds only once the socket is connected.
	_, err = unix.Getpeername(fd)
	return err == nil, nil
}
