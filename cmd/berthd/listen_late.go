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

// lateListener is a net.Listener that binds its address as soon as no other process is using it. Any local user can
// grab an unprivileged port while berthd is stopped, and that must not keep berthd from starting.
//
// Accept must only be called from one goroutine.
type lateListener struct {
	address net.Addr
	retry   <-chan time.Time // ticks when it's time to try binding again
	ctx     context.Context  // canceled by Close
	cancel  context.CancelFunc
	bound   net.Listener // nil until the address is bound
}

// listenLate listens on a TCP address. If the address is in use, late is true, and the returned listener tries again
// on every tick of retry.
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

// Accept waits until the address can be bound, if it isn't yet, and then returns the next connection.
func (l *lateListener) Accept() (net.Conn, error) {
	for l.bound == nil {
		open, err := net.Listen("tcp", l.address.String())
		if err == nil {
			l.bound = open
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
	return l.bound.Accept()
}

// Close interrupts Accept. If the address is bound, the underlying listener is closed in the background.
func (l *lateListener) Close() error {
	l.cancel()
	return nil
}

func (l *lateListener) Addr() net.Addr { return l.address }

// listenOrWait listens on address, which comes from the config key named key. If another process is using the address,
// it logs a warning and immediately returns a listener that keeps trying.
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
