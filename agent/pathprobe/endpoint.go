package pathprobe

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"berth/model"
)

// A probe is a UDP packet with a header and padding. The echo of a probe has only the header.
const (
	kindProbe = 1
	kindEcho  = 2

	ipUDPHeaderBytes = 28
	probeTries       = 40
	probeInterval    = 250 * time.Millisecond
	roundTrips       = 9    // number of small probes; the median time is reported
	maxEchoes        = 1000 // limit for the echoes that an endpoint sends in one test
)

// header has the kind of the packet and a random number.
type header [17]byte

// Limits of model.PathStepSend.
const (
	streams        = 4 // one connection doesn't fill a fast link
	maxStreamBytes = 2 << 30
	sendTime       = 2 * time.Second
	sendTimeout    = time.Minute
	bufferBytes    = 256 << 10
)

// endpoint has the sockets of one test on this host.
// The test checks the network path to another host, the peer: probe measures the round trip and tries a full-size packet
// by UDP, and then send measures the throughput by TCP. Meanwhile the endpoint answers the same steps of the peer.
type endpoint struct {
	test    string
	peer    netip.AddrPort
	tries   int
	inNetNS func(do func() error) error
	expiry  *time.Timer

	udp      *net.UDPConn
	listener *net.TCPListener
	mtu      int
	echoes   chan header
	closed   context.Context // ends with the test
	cancel   context.CancelFunc
	servers  sync.WaitGroup

	hasReceived atomic.Bool // a probe of the peer has arrived
	// maySend is set by the echo of a full-size probe. A hostile worker can report the address of a third host as its
	// own, so that send floods the third host. But then the worker never sees the random number in the probe, so it can't
	// forge the echo, and no data is sent.
	maySend atomic.Bool
}

func (e *endpoint) listen(own netip.AddrPort) error {
	err := e.inNetNS(func() (err error) {
		if e.udp, err = net.DialUDP("udp4", net.UDPAddrFromAddrPort(own), net.UDPAddrFromAddrPort(e.peer)); err != nil {
			return err
		}
		if e.mtu, err = readMTU(e.udp); err == nil {
			e.listener, err = net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(own))
		}
		if err != nil {
			return errors.Join(err, e.udp.Close())
		}
		return nil
	})
	if err != nil {
		return err
	}
	e.echoes = make(chan header, probeTries)
	e.closed, e.cancel = context.WithCancel(context.Background())
	e.servers.Go(e.serveProbes)
	for range streams {
		e.servers.Go(e.drainStream)
	}
	return nil
}

// readMTU returns the size of the largest IP packet that a connected socket sends in one piece.
func readMTU(conn *net.UDPConn) (mtu int, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	closed := raw.Control(func(fd uintptr) { mtu, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU) })
	return mtu, errors.Join(closed, err)
}

func (e *endpoint) close() error {
	e.cancel()
	defer e.servers.Wait()
	return errors.Join(e.udp.Close(), e.listener.Close())
}

// serveProbes answers the probes of the peer, and passes its echoes to exchange.
func (e *endpoint) serveProbes() {
	for sent := 0; e.closed.Err() == nil; {
		var h header
		switch n, err := e.udp.Read(h[:]); {
		case err != nil || n < len(h): // ICMP messages are errors too
		case h[0] == kindEcho:
			select {
			case e.echoes <- h:
			default:
			}
		case sent < maxEchoes:
			e.hasReceived.Store(true)
			h[0] = kindEcho
			_, _ = e.udp.Write(h[:]) // the peer tries again
			sent++
		}
	}
}

// drainStream reads one connection to its end.
func (e *endpoint) drainStream() {
	conn, err := e.listener.Accept()
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }() // the sender notices all errors
	defer context.AfterFunc(e.closed, func() { _ = conn.SetDeadline(time.Now()) })()
	for buffer, total := make([]byte, bufferBytes), int64(0); err == nil && total <= maxStreamBytes; {
		var n int
		n, err = conn.Read(buffer)
		total += int64(n)
	}
}

// probe finds out whether small packets and packets of packetBytes get an echo.
func (e *endpoint) probe(ctx context.Context, packetBytes int) (answer model.PathTestAnswer, err error) {
	var times []time.Duration
	for range roundTrips {
		roundTrip, hasEcho := e.exchange(ctx, len(header{}))
		if !hasEcho {
			return answer, context.Cause(ctx)
		}
		times = append(times, roundTrip)
	}
	slices.Sort(times)
	answer.RoundTrip = max(times[roundTrips/2], time.Microsecond)
	_, answer.HasFullEcho = e.exchange(ctx, max(min(packetBytes, e.mtu)-ipUDPHeaderBytes, len(header{})))
	e.maySend.Store(answer.HasFullEcho)
	return answer, context.Cause(ctx)
}

// exchange repeats a probe until its echo arrives.
func (e *endpoint) exchange(ctx context.Context, payloadBytes int) (roundTrip time.Duration, hasEcho bool) {
	want := header{kindEcho}
	_, _ = rand.Read(want[1:]) // never fails
	packet := make([]byte, payloadBytes)
	copy(packet, want[:])
	packet[0] = kindProbe
	ticker := time.NewTicker(probeInterval)
	defer ticker.Stop()
	for range e.tries {
		sentAt := time.Now()
		_, _ = e.udp.Write(packet) // an error counts as a lost packet
		for isWaiting := true; isWaiting; {
			select {
			case echo := <-e.echoes:
				if echo == want {
					return time.Since(sentAt), true
				}
			case <-ticker.C:
				isWaiting = false
			case <-ctx.Done():
				return 0, false
			}
		}
	}
	return 0, false
}

// send sends data to the peer, once for each successful probe, and returns the bits per second.
func (e *endpoint) send(ctx context.Context) (int64, error) {
	if !e.maySend.Swap(false) {
		return 0, model.Errorf(model.CodeConflict, "can't test bandwidth: the other node didn't respond to probes")
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	defer context.AfterFunc(e.closed, cancel)()
	var total atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	began := time.Now()
	for range streams {
		group.Go(func() error { return e.sendStream(ctx, began.Add(sendTime), &total) })
	}
	if err := group.Wait(); err != nil {
		return 0, model.Errorf(model.CodeUnavailable, "probes succeeded, but the TCP connection failed: %v", err)
	}
	return int64(float64(total.Load()) * 8 / time.Since(began).Seconds()), nil
}

// sendStream returns when the peer has read all bytes.
func (e *endpoint) sendStream(ctx context.Context, end time.Time, total *atomic.Int64) (err error) {
	var conn *net.TCPConn
	if err := e.inNetNS(func() (err error) {
		conn, err = new(net.Dialer).DialTCP(ctx, "tcp4", netip.AddrPort{}, e.peer)
		return err
	}); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.SetLinger(0), conn.Close()) }() // without lingering, no data is sent after the test
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	buffer := make([]byte, bufferBytes)
	for sent := int64(0); sent == 0 || sent < maxStreamBytes && time.Now().Before(end); sent += bufferBytes {
		if _, err := conn.Write(buffer); err != nil {
			return err
		}
		total.Add(bufferBytes)
	}
	if err := conn.CloseWrite(); err != nil {
		return err
	}
	if _, err := conn.Read(buffer); !errors.Is(err, io.EOF) {
		return cmp.Or(err, errors.New("the other node sent data instead of closing the connection"))
	}
	return nil
}
