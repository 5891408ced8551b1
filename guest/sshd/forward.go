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

// forward connects a client to an address or a Unix socket that processes of the container can reach (ssh -L).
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

// tcpChannel is the data with which a channel for a TCP connection is opened.
type tcpChannel struct {
	Host       string
	Port       uint32
	OriginHost string
	OriginPort uint32
}

func joinAddr(host string, port uint32) string { return net.JoinHostPort(host, fmt.Sprint(port)) }

// parseForward returns the network and the address for net.Dial. RFC 4254, section 7.2, and OpenSSH's file
// PROTOCOL, section 2.4, define the data of the two channel types.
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

// relay opens a channel, and copies between the channel and conn until both directions have ended or ctx ends. relay
// closes conn and the channel.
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

// maxListeners limits the forwarded ports and sockets of a connection.
const maxListeners = 100

// listeners has the ports and Unix sockets of the container that a client forwards to itself (ssh -R).
type listeners struct {
	client  ssh.Conn
	open    map[string]net.Listener // by the address in the request
	serving sync.WaitGroup
}

func newListeners(client ssh.Conn) *listeners {
	return &listeners{client: client, open: map[string]net.Listener{}}
}

// closeAll returns after the end of all forwarded connections, which end with ctx.
func (l *listeners) closeAll() {
	for _, listener := range l.open {
		listener.Close()
	}
	l.serving.Wait()
}

// forwardedPort is the address in a request of RFC 4254, section 7.1.
type forwardedPort struct {
	Host string
	Port uint32
}

func (l *listeners) handle(ctx context.Context, request *ssh.Request) (answer []byte, err error) {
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

		return nil, l.listenUnix(ctx, asked.Path, func(net.Conn) (string, []byte) {
			return "forwarded-streamlocal@openssh.com", ssh.Marshal(struct{ Path, Reserved string }{asked.Path, ""})
		})
	}
	return nil, errors.New("unknown request " + request.Type) // such as a keep-alive, for which any answer is enough
}

// listenTCP listens on the loopback address, whatever address the client asks for, as OpenSSH's server does
// by default. The answer has the port if the client has asked for any free port.
func (l *listeners) listenTCP(ctx context.Context, asked forwardedPort) (answer []byte, err error) {
	listener, err := net.Listen("tcp", joinAddr("127.0.0.1", asked.Port))
	if err != nil {
		return nil, err
	}

	if asked.Port == 0 {
		asked.Port = uint32(listener.Addr().(*net.TCPAddr).Port)
		answer = ssh.Marshal(struct{ Port uint32 }{asked.Port})
	}

	return answer, l.add(ctx, joinAddr(asked.Host, asked.Port), listener, func(conn net.Conn) (string, []byte) {
		origin := conn.RemoteAddr().(*net.TCPAddr)
		return "forwarded-tcpip", ssh.Marshal(tcpChannel{asked.Host, asked.Port, origin.IP.String(), uint32(origin.Port)})
	})
}

func (l *listeners) listenUnix(ctx context.Context, path string, describe func(net.Conn) (string, []byte)) error {
	listener, err := net.Listen("unix", path)
	if err != nil {
		return err
	}
	return l.add(ctx, path, listener, describe)
}

// add forwards the connections of a listener to the client. describe returns the type and the data of the
// channel for a connection.
func (l *listeners) add(ctx context.Context, key string, listener net.Listener, describe func(net.Conn) (string, []byte)) error {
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

func (l *listeners) accept(ctx context.Context, listener net.Listener, describe func(net.Conn) (string, []byte)) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		l.serving.Go(func() {
			relay(ctx, conn, func() (ssh.Channel, <-chan *ssh.Request, error) { return l.client.OpenChannel(describe(conn)) })
		})
	}
}
