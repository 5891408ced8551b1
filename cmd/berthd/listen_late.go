package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"syscall"
	"time"
)

// lateListener opens its address as soon as no other program uses it. Every user of the host can take
// a port above 1023 while berthd is stopped. That must not keep berthd from starting. Accept is for one goroutine.
type lateListener struct {
	address net.Addr
	retry   <-chan time.Time
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	open    net.Listener // nil: the address is in use
}

// listenLate opens a TCP address. If the address is in use, the listener tries again at each tick of
// retry, and late is true.
func listenLate(address string, retry <-chan time.Time) (l net.Listener, late bool, err error) {
	l, err = net.Listen("tcp", address)
	if !errors.Is(err, syscall.EADDRINUSE) {
		return l, false, err
	}
	resolved, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &lateListener{address: resolved, retry: retry, ctx: ctx, cancel: cancel}, true, nil
}

func (l *lateListener) Accept() (net.Conn, error) {
	for l.open == nil {
		open, err := net.Listen("tcp", l.address.String())
		if err == nil {
			l.open = open
			context.AfterFunc(l.ctx, func() { _ = open.Close() })
			break
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return nil, err
		}

		select {
		case <-l.retry:
		case <-l.ctx.Done():
			return nil, net.ErrClosed
		}
	}
	return l.open.Accept()
}

func (l *lateListener) Close() error {
	l.cancel()
	return nil
}

func (l *lateListener) Addr() net.Addr { return l.address }

// listenOrWait listens on the address of a configuration key. If another program uses the address, listenOrWait returns
// at once with a listener that keeps trying.
func listenOrWait(key, address string, log *slog.Logger) (net.Listener, error) {
	l, late, err := listenLate(address, time.Tick(5*time.Second))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	if late {
		log.Warn(key+" address is in use, possibly by another berthd; will listen once it's free", "address", address)
	}
	return l, nil
}
