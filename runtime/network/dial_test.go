package network

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/test/support/tier"
)

// TestDialsNeedNoThreads attacks with a program that listens on a port and accepts no connections. Each connection
// attempt then waits for minutes. If each attempt occupied a thread, Go would end berthd after 10,000 attempts.
func TestDialsNeedNoThreads(t *testing.T) {
	tier.Invariant(t)
	n := newNetworks(t, nil)
	a := attach(t, n, "silent")
	err := inNetNS(a.NetNS, func() error {
		socket, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		t.Cleanup(func() { _ = unix.Close(socket) })
		if err := unix.Bind(socket, &unix.SockaddrInet4{Port: 81}); err != nil {
			return err
		}
		return unix.Listen(socket, 0) // one connection fits in the queue
	})
	if err != nil {
		t.Fatal(err)
	}
	const attempts = 200
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, attempts)
	for earlier := range attempts {
		go func() {
			conn, err := n.Dial(ctx, "silent", 81)
			if err == nil {
				t.Cleanup(func() { conn.Close() })
			}
			ended <- err
		}()
		// The next attempt begins when this one waits or has ended. Go starts a thread for each slow system call and
		// keeps it, so with simultaneous attempts the number of threads would depend on the speed of the kernel.
		for len(ended)+waiting(t, a.NetNS) <= earlier {
		}
	}
	if len(ended) > attempts/2 { // the kernel opens some connections beyond the queue
		t.Errorf("%d of %d attempts didn't wait", len(ended), attempts)
	}
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil || len(threads) > attempts/4 {
		t.Errorf("%d threads (%v) during %d attempts", len(threads), err, attempts)
	}
	cancel()
	for range attempts {
		<-ended
	}
}

// waiting returns how many connection attempts in a namespace wait for an answer.
func waiting(t *testing.T, ns string) (number int) {
	err := inNetNS(ns, func() error {
		table, err := os.ReadFile("/proc/thread-self/net/tcp")
		for line := range strings.Lines(string(table)) {
			if fields := strings.Fields(line); len(fields) > 3 && fields[3] == fmt.Sprintf("%02X", unix.BPF_TCP_SYN_SENT) {
				number++
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return number
}
