package sshd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
)

const dialTimeout = 10 * time.Second

// forward connects a client to a TCP address or Unix socket that is reachable from inside the container (ssh -L).
func forward(ctx context.Context, offer ssh.NewChannel) {
	network, address, err := parseForward(offer)
	if err != nil {
		_ = offer.Reject(ssh.ConnectionFailed, err.Error())
		return
	}

	dialer := net.Dialer{Timeout: dialTimeout}
	conn, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		_ = offer.Reject(ssh.ConnectionFailed, err.Error())
		return
	}
	relay(ctx, conn, offer.Accept)
}

// tcpChannel is the payload of a request to open a TCP forwarding channel.
type tcpChannel struct {
	Host       string
	Port       uint32
	OriginHost string
	OriginPort uint32
}

func joinAddr(host string, port uint32) string { return net.JoinHostPort(host, fmt.Sprint(port)) }

// parseForward returns the network and address that the client wants to dial. The payloads of the two channel types
// are defined in RFC 4254, section 7.2, and in OpenSSH's PROTOCOL file, section 2.4.
func parseForward(offer ssh.NewChannel) (network, address string, err error) {
	if offer.ChannelType() == "direct-tcpip" {
		var target tcpChannel
		err := ssh.Unmarshal(offer.ExtraData(), &target)
		return "tcp", joinAddr(target.Host, target.Port), err
	}

	var target struct {
		Path       string
		OriginHost string
		OriginPort uint32
	}
	err = ssh.Unmarshal(offer.ExtraData(), &target)
	return "unix", target.Path, err
}

// relay opens a channel and copies data between it and conn, until both directions are finished or ctx is done.
// It closes conn and the channel before it returns.
func relay(ctx context.Context, conn net.Conn, open func() (ssh.Channel, <-chan *ssh.Request, error)) {
	channel, requests, err := open()
	if err != nil {
		conn.Close()
		return
	}
	go ssh.DiscardRequests(requests)

	closeBoth := func() {
		conn.Close()
		_ = channel.Close()
	}
	defer closeBoth()
	defer context.AfterFunc(ctx, closeBoth)()

	// A copy error means that one side is gone, which is handled like EOF.
	var copying sync.WaitGroup
	copying.Go(func() {
		_, _ = io.Copy(conn, channel)
		if half, ok := conn.(interface{ CloseWrite() error }); ok {
			_ = half.CloseWrite()
		}
	})
	copying.Go(func() {
		_, _ = io.Copy(channel, conn)
		_ = channel.CloseWrite()
	})
	copying.Wait()
}

// maxListeners limits how many ports and sockets one connection can forward.
const maxListeners = 100

// listeners holds the ports and Unix sockets in the container that a client has forwarded to itself (ssh -R).
type listeners struct {
	client  ssh.Conn
	open    map[string]net.Listener // keyed by the address that the client asked for
	serving sync.WaitGroup
}

func newListeners(client ssh.Conn) *listeners {
	return &listeners{client: client, open: map[string]net.Listener{}}
}

// closeAll closes the listeners and waits for the forwarded connections to finish. The caller must first cancel the
// context that the listeners were added with, which is what ends those connections.
func (l *listeners) closeAll() {
	for _, listener := range l.open {
		listener.Close()
	}
	l.serving.Wait()
}

// forwardedPort is the payload of a port forwarding request (RFC 4254, section 7.1).
type forwardedPort struct {
	Host string
	Port uint32
}

// handle serves a request to start or cancel remote forwarding, and returns the payload of the reply.
func (l *listeners) handle(ctx context.Context, request *ssh.Request) (reply []byte, err error) {
	switch request.Type {
	case "tcpip-forward", "cancel-tcpip-forward":
		var asked forwardedPort
		if err := ssh.Unmarshal(request.Payload, &asked); err != nil {
			return nil, err
		}
		if request.Type == "cancel-tcpip-forward" {
			return nil, l.close(joinAddr(asked.Host, asked.Port))
		}
		return l.listenTCP(ctx, asked)

	case "streamlocal-forward@openssh.com", "cancel-streamlocal-forward@openssh.com":
		var asked struct{ Path string }
		if err := ssh.Unmarshal(request.Payload, &asked); err != nil {
			return nil, err
		}
		if request.Type == "cancel-streamlocal-forward@openssh.com" {
			return nil, l.close(asked.Path)
		}

		describe := func(net.Conn) (string, []byte) {
			return "forwarded-streamlocal@openssh.com", ssh.Marshal(struct{ Path, Reserved string }{asked.Path, ""})
		}
		return nil, l.listenUnix(ctx, asked.Path, describe)
	}

	// Keep-alive requests also end up here. The client accepts any reply to them, even a failure.
	return nil, errors.New("unknown request " + request.Type)
}

// listenTCP listens on the loopback address regardless of the address that the client asked for, as OpenSSH's server
// does by default. If the client asked for any free port, the reply contains the port that was chosen.
func (l *listeners) listenTCP(ctx context.Context, asked forwardedPort) (reply []byte, err error) {
	listener, err := net.Listen("tcp", joinAddr("127.0.0.1", asked.Port))
	if err != nil {
		return nil, err
	}

	if asked.Port == 0 {
		asked.Port = uint32(listener.Addr().(*net.TCPAddr).Port)
		reply = ssh.Marshal(struct{ Port uint32 }{asked.Port})
	}

	describe := func(conn net.Conn) (string, []byte) {
		origin := conn.RemoteAddr().(*net.TCPAddr)
		return "forwarded-tcpip", ssh.Marshal(tcpChannel{
			Host:       asked.Host,
			Port:       asked.Port,
			OriginHost: origin.IP.String(),
			OriginPort: uint32(origin.Port),
		})
	}
	return reply, l.add(ctx, joinAddr(asked.Host, asked.Port), listener, describe)
}

// describeFunc returns the type and payload of the channel that forwards conn to the client.
type describeFunc func(conn net.Conn) (channelType string, payload []byte)

func (l *listeners) listenUnix(ctx context.Context, path string, describe describeFunc) error {
	listener, err := net.Listen("unix", path)
	if err != nil {
		return err
	}
	return l.add(ctx, path, listener, describe)
}

// add starts forwarding the listener's connections to the client. On error, it closes the listener.
func (l *listeners) add(ctx context.Context, key string, listener net.Listener, describe describeFunc) error {
	if len(l.open) >= maxListeners || l.open[key] != nil {
		listener.Close()
		return errors.New("port is already forwarded, or too many ports are forwarded")
	}

	l.open[key] = listener
	l.serving.Go(func() { l.accept(ctx, listener, describe) })
	return nil
}

func (l *listeners) close(key string) error {
	listener := l.open[key]
	if listener == nil {
		return errors.New("port isn't forwarded")
	}
	delete(l.open, key)
	return listener.Close()
}

// accept forwards each incoming connection to the client on a new channel, until the listener is closed.
func (l *listeners) accept(ctx context.Context, listener net.Listener, describe describeFunc) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}

		openChannel := func() (ssh.Channel, <-chan *ssh.Request, error) {
			return l.client.OpenChannel(describe(conn))
		}
		l.serving.Go(func() { relay(ctx, conn, openChannel) })
	}
}
