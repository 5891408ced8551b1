package sshgateway

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/ssh"

	"berth/internal/connlimit"
	"berth/model"
	"berth/model/process"
)

// fakeInstances accepts a single key. The function serve acts as the SSH server of each instance.
type fakeInstances struct {
	key   string
	serve func(login string, client *ssh.ServerConn, channels <-chan ssh.NewChannel, requests <-chan *ssh.Request)
}

func (f *fakeInstances) FindSSHUser(_ context.Context, _, key, _ string) (string, error) {
	if key != f.key {
		return "", errors.New("unknown key")
	}
	return "anna", nil
}

func (f *fakeInstances) ServeSSH(ctx context.Context, _, _, login string, streams process.ExecStreams) error {
	switch login {
	case "off":
		return model.Errorf(model.CodeConflict, "instance off is \x1b[2Jstopped")
	case "silent":
		<-ctx.Done()
		return ctx.Err()
	}
	line := make([]byte, 2*ed25519.SeedSize+1)
	if _, err := io.ReadFull(streams.Stdin, line); err != nil {
		return err
	}
	seed, err := hex.DecodeString(strings.TrimSpace(string(line)))
	if err != nil {
		return err
	}
	config := &ssh.ServerConfig{NoClientAuth: true}
	host, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(seed))
	if err != nil {
		return err
	}
	config.AddHostKey(host)
	own, copied := net.Pipe()
	go copyBoth(copied, streams.Stdout.(net.Conn), streams.Stdin)
	client, channels, requests, err := ssh.NewServerConn(own, config)
	if err != nil {
		return err
	}
	f.serve(login, client, channels, requests)
	return client.Close()
}

// copyBoth copies bytes between two connections in both directions, until one of them ends. input is what b sends.
// Both ends of an SSH connection first write and then read, so a single net.Pipe would block them.
func copyBoth(a, b net.Conn, input io.Reader) {
	go func() {
		_, _ = io.Copy(a, input)
		_ = a.Close()
	}()
	_, _ = io.Copy(b, a)
	_ = b.Close()
}

// rig is a gateway with a client that has a stored key.
type rig struct {
	*fakeInstances
	t    *testing.T
	dial func() (net.Conn, error)
	user ssh.Signer
	host ssh.Signer
}

func newSigner(t *testing.T) (ed25519.PrivateKey, ssh.Signer) {
	t.Helper()
	_, key, _ := ed25519.GenerateKey(nil)
	signer, err := ssh.NewSignerFromKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return key, signer
}

func start(t *testing.T) *rig {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return startOn(t, listener, func() (net.Conn, error) { return net.Dial("tcp", listener.Addr().String()) })
}

func startOn(t *testing.T, listener net.Listener, dial func() (net.Conn, error)) *rig {
	t.Helper()
	r := &rig{t: t, dial: dial}
	_, r.user = newSigner(t)
	key, host := newSigner(t)
	r.host = host
	r.fakeInstances = &fakeInstances{key: strings.TrimSpace(string(ssh.MarshalAuthorizedKey(r.user.PublicKey())))}
	gateway, err := New(Config{Instances: r.fakeInstances, HostKey: key, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- gateway.Serve(ctx, listener) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return r
}

func (r *rig) login(name string) *peer {
	r.t.Helper()
	conn, err := r.dial()
	if err != nil {
		r.t.Fatal(err)
	}
	client, err := newPeer(ssh.NewClientConn(conn, "gateway", &ssh.ClientConfig{
		User: name, Auth: []ssh.AuthMethod{ssh.PublicKeys(r.user)}, HostKeyCallback: ssh.FixedHostKey(r.host.PublicKey()),
	}))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { client.Close() })
	return client
}

// TestInstanceCannotSendHostKeys checks that a program in the container can't make a client trust a host key:
// OpenSSH's client stores the keys of a request hostkeys-00@openssh.com.
func TestInstanceCannotSendHostKeys(t *testing.T) {
	r := start(t)
	r.serve = func(_ string, client *ssh.ServerConn, _ <-chan ssh.NewChannel, requests <-chan *ssh.Request) {
		go ssh.DiscardRequests(requests)
		_, _, _ = client.SendRequest("hostkeys-00@openssh.com", false, []byte("key"))
		// Without the rule, the client would get the request before the channel.
		_, _, _ = client.OpenChannel("forwarded-tcpip", nil)
	}
	client := r.login("box")
	offer := <-client.channels
	_ = offer.Reject(ssh.Prohibited, "")
	for request := range client.requests {
		t.Errorf("the client got the request %s", request.Type)
	}
}

// TestChannels checks data in both directions, the order of the end, and channels that the instance opens.
func TestChannels(t *testing.T) {
	r := start(t)
	r.serve = func(login string, client *ssh.ServerConn, channels <-chan ssh.NewChannel, requests <-chan *ssh.Request) {
		go func() {
			for request := range requests {
				_ = request.Reply(request.Type == "tcpip-forward", request.Payload)
			}
		}()
		for offer := range channels {
			if offer.ChannelType() == "bad" {
				_ = offer.Reject(ssh.Prohibited, "never")
				continue
			}
			channel, own, err := offer.Accept()
			if err != nil {
				return
			}
			go ssh.DiscardRequests(own)
			input, _ := io.ReadAll(channel)
			fmt.Fprintf(channel, "%s %s %s", login, offer.ExtraData(), input)
			fmt.Fprint(channel.Stderr(), "error")
			_, _ = channel.SendRequest("exit-status", false, []byte{0, 0, 0, 7})
			_ = channel.Close()
		}
	}
	client := r.login("box.team")
	if ok, answer, err := client.SendRequest("tcpip-forward", true, []byte("port")); !ok || string(answer) != "port" || err != nil {
		t.Errorf("the answer to a request is %v %q, %v", ok, answer, err)
	}
	refused := &ssh.OpenChannelError{}
	if _, _, err := client.OpenChannel("bad", nil); !errors.As(err, &refused) || refused.Reason != ssh.Prohibited || refused.Message != "never" {
		t.Errorf("a refused channel: %v", err)
	}
	channel, requests, err := client.OpenChannel("session", []byte("extra"))
	if err != nil {
		t.Fatal(err)
	}
	input := strings.Repeat("x", 5<<20) // more than a window
	go func() {
		_, _ = io.WriteString(channel, input)
		_ = channel.CloseWrite()
	}()
	var failure bytes.Buffer
	output, _ := io.ReadAll(channel)
	_, _ = io.Copy(&failure, channel.Stderr())
	if string(output) != "box.team extra "+input || failure.String() != "error" {
		t.Errorf("the client got %d bytes and the error %q", len(output), failure.String())
	}
	if status := <-requests; status == nil || status.Type != "exit-status" || status.Payload[3] != 7 {
		t.Errorf("the exit status is %v", status)
	}
	if _, open := <-requests; open {
		t.Error("the channel stays open")
	}
}

// TestExitStatus checks that a client gets the exit status although it closes each session at the end of the
// output, as OpenSSH's client does.
func TestExitStatus(t *testing.T) {
	r := start(t)
	r.serve = func(_ string, _ *ssh.ServerConn, channels <-chan ssh.NewChannel, requests <-chan *ssh.Request) {
		go ssh.DiscardRequests(requests)
		for offer := range channels {
			if channel, own, err := offer.Accept(); err == nil {
				go ssh.DiscardRequests(own)
				_, _ = channel.SendRequest("exit-status", false, []byte{0, 0, 0, 7})
				_ = channel.Close()
			}
		}
	}
	client := r.login("box")
	for i := range 200 {
		channel, requests, err := client.OpenChannel("session", nil)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, channel)
		_ = channel.Close()
		if status := <-requests; status == nil {
			t.Fatalf("session %d has no exit status", i+1)
		}
	}
}

// TestChannelsAreLimited checks that all connections of a user have at most maxChannels channels together.
func TestChannelsAreLimited(t *testing.T) {
	r := start(t)
	r.serve = func(_ string, _ *ssh.ServerConn, channels <-chan ssh.NewChannel, requests <-chan *ssh.Request) {
		go ssh.DiscardRequests(requests)
		for offer := range channels {
			if _, own, err := offer.Accept(); err == nil {
				go ssh.DiscardRequests(own)
			}
		}
	}
	clients := []*peer{r.login("one"), r.login("two")}
	for i := range maxChannels {
		if _, _, err := clients[i%2].OpenChannel("session", nil); err != nil {
			t.Fatalf("channel %d: %v", i+1, err)
		}
	}
	if _, _, err := clients[0].OpenChannel("session", nil); err == nil || !strings.Contains(err.Error(), "channel limit reached (256)") {
		t.Errorf("one more channel: %v", err)
	}
}

// TestRefusal checks what a client sees when its instance can't be entered.
func TestRefusal(t *testing.T) {
	client := start(t).login("off")
	channel, requests, err := client.OpenChannel("session", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := client.OpenChannel("direct-tcpip", nil); err == nil || !strings.Contains(err.Error(), "instance off is") {
		t.Errorf("a forwarded port: %v", err)
	}
	if ok, err := channel.SendRequest("exec", true, nil); !ok || err != nil {
		t.Errorf("the command was refused: %v", err)
	}
	if said, _ := io.ReadAll(channel.Stderr()); string(said) != "berth: instance off is  [2Jstopped\r\n" {
		t.Errorf("the message is %q", said)
	}
	if status := <-requests; status == nil || status.Payload[3] != 255 {
		t.Errorf("the exit status is %v", status)
	}
}

// pipeListener accepts connections in memory.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, open := <-l; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}
func (l pipeListener) Close() error { close(l); return nil }
func (pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l pipeListener) dial() (net.Conn, error) {
	client, left := net.Pipe()
	right, server := net.Pipe()
	go copyBoth(left, right, right)
	l <- server
	return client, nil
}

// TestIdleConnection checks that no time limit ends a connection that is unused for a day.
func TestIdleConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := make(pipeListener)
		r := startOn(t, listener, listener.dial)
		r.serve = func(_ string, _ *ssh.ServerConn, channels <-chan ssh.NewChannel, requests <-chan *ssh.Request) {
			go ssh.DiscardRequests(requests)
			for offer := range channels {
				_ = offer.Reject(ssh.Prohibited, "still here")
			}
		}
		client := r.login("box")
		time.Sleep(24 * time.Hour) // simulated
		if _, _, err := client.OpenChannel("session", nil); err == nil || !strings.Contains(err.Error(), "still here") {
			t.Errorf("after a day: %v", err)
		}
	})
}

// TestSilentInstance checks that an SSH server that never answers is ended, and that the client gets a message.
func TestSilentInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		listener := make(pipeListener)
		client := startOn(t, listener, listener.dial).login("silent")
		if _, _, err := client.OpenChannel("direct-tcpip", nil); err == nil || !strings.Contains(err.Error(), "silent didn't respond within 20s") {
			t.Errorf("a forwarded port: %v", err)
		}
	})
}

// TestUnauthenticatedClients checks that a host without a key can't open connections without end.
func TestUnauthenticatedClients(t *testing.T) {
	r := start(t)
	first, err := r.dial()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if _, err := io.ReadFull(first, make([]byte, 3)); err != nil { // the gateway has accepted the connection
		t.Fatal(err)
	}
	for range connlimit.MaxPerAddress {
		conn, err := r.dial()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	if _, err := io.Copy(io.Discard, first); err != nil && !errors.Is(err, syscall.ECONNRESET) { // blocks until the gateway closes the connection
		t.Error(err)
	}
}
