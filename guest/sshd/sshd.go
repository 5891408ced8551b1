// Package sshd implements the SSH server that berth-helper runs in containers, with sessions, SFTP and port forwarding.
package sshd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sys/unix"

	"berth/guest/account"
	"berth/internal/sshorder"
)

const (
	// ExplicitKeysVariable is the environment variable with public keys, one a line.
	ExplicitKeysVariable = "BERTH_SSH_KEY"
	// StoredKeysVariable is the environment variable with the path of a file. The file has the stored SSH
	// keys of the instance's owner.
	StoredKeysVariable = "BERTH_AUTHORIZED_KEYS"

	// Limits for clients that haven't authenticated yet.
	loginTimeout = 30 * time.Second
	maxLogins    = 32

	keyCheckInterval = time.Second // for open connections
)

// Serve serves SSH until SIGTERM or SIGINT. Every client becomes the user of this
// process, whatever login name the client sends.
func Serve(port, dir string) error {
	// Save memory: the server is idle most of the time.
	debug.SetGCPercent(20)
	server, err := newSSHServer(os.Getenv(ExplicitKeysVariable), os.Getenv(StoredKeysVariable), dir)
	if err != nil {
		return err
	}

	listener, err := Listen(port)
	if err != nil {
		return err
	}

	// Handling SIGHUP gives child processes the default action for SIGHUP. Otherwise they would inherit "ignore" from a
	// server that was started with nohup.
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT, unix.SIGHUP)
	defer stop()

	fmt.Fprintf(os.Stderr, "berth: SSH server listening on %s (host key %s)\n", listener.Addr(), server.fingerprint)
	if !slices.ContainsFunc(server.knownKeys(), func(k authorizedKey) bool { return !k.hasExpired() }) {
		fmt.Fprintln(os.Stderr, "berth: no authorized SSH keys yet. To add yours: berth ssh-key add FILE.pub")
	}

	server.serve(ctx, listener)
	return nil
}

// ServeKey serves SSH to the clients that authenticate with the key "client", until ctx ends. logins limits the clients
// that log in at once.
func ServeKey(ctx context.Context, listener net.Listener, host ssh.Signer, client ssh.PublicKey, logins int) error {
	s := &sshServer{explicit: []authorizedKey{{PublicKey: client}}}
	if err := s.prepare(host, &ssh.ServerConfig{PublicKeyCallback: s.checkKey}); err != nil {
		return err
	}
	s.logins = make(chan struct{}, logins)
	s.serve(ctx, listener)
	return nil
}

// Listen opens a port for an SSH server.
func Listen(port string) (net.Listener, error) {
	// -1 selects the kernel's defaults for keep-alives, as in OpenSSH, so that a terminal survives hours without a
	// network.
	socket := net.ListenConfig{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: -1, Interval: -1, Count: -1}}
	return socket.Listen(context.Background(), "tcp", net.JoinHostPort("", port))
}

type sshServer struct {
	config      *ssh.ServerConfig
	explicit    []authorizedKey
	storedPath  string
	fingerprint string
	account     account.Account
	logins      chan struct{} // semaphore of clients that haven't authenticated yet
}

// newSSHServer returns a server that accepts the explicit keys and the keys in the file storedPath. The file
// may change at any time. An empty path means that there is no file. dir has the host key.
func newSSHServer(explicit, storedPath, dir string) (*sshServer, error) {
	keys, err := parseKeys(explicit)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ExplicitKeysVariable, err)
	}
	if len(keys) == 0 && storedPath == "" {
		return nil, fmt.Errorf("no public key found in %s", ExplicitKeysVariable)
	}

	host, err := hostKey(dir)
	if err != nil {
		return nil, err
	}

	s := &sshServer{explicit: keys, storedPath: storedPath}
	return s, s.prepare(host, &ssh.ServerConfig{PublicKeyCallback: s.checkKey})
}

// checkKey accepts a known key that hasn't expired and is valid for the client's address. If a known key is refused, a
// banner tells the client why.
func (s *sshServer) checkKey(client ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
	banner := ""
	for _, known := range s.knownKeys() {
		if !bytes.Equal(known.Marshal(), key.Marshal()) {
			continue
		}
		why := known.explainRefusal(client.RemoteAddr())
		if why == "" {
			return &ssh.Permissions{ExtraData: map[any]any{loginKey{}: key}}, nil
		}
		banner += "berth: " + why + "\n"
	}
	return nil, &ssh.BannerError{Err: errors.New("key rejected"), Message: banner}
}

// prepare completes the server with a host key and a configuration. It also changes the working directory of
// this process to the home directory, in which all sessions begin.
func (s *sshServer) prepare(host ssh.Signer, config *ssh.ServerConfig) error {
	config.ServerVersion = "SSH-2.0-berth"
	config.AddHostKey(host)
	s.config = config
	s.fingerprint = ssh.FingerprintSHA256(host.PublicKey())
	s.logins = make(chan struct{}, maxLogins)
	s.account = account.Current()
	return os.Chdir(s.account.Directory())
}

// knownKeys returns all keys, also expired keys. A missing file counts as empty.
func (s *sshServer) knownKeys() []authorizedKey {
	text, _ := os.ReadFile(s.storedPath)
	stored, _ := parseKeys(string(text))
	return append(stored, s.explicit...)
}

// serve accepts connections until ctx ends, and then ends all sessions.
func (s *sshServer) serve(ctx context.Context, listener net.Listener) {
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	var connections sync.WaitGroup
	defer connections.Wait()

	for {
		conn, err := listener.Accept()
		if ctx.Err() != nil {
			return
		}
		if err != nil { // a temporary error, such as too many open files
			time.Sleep(50 * time.Millisecond)
			continue
		}

		select {
		case s.logins <- struct{}{}:
			connections.Go(func() { s.serveConn(ctx, conn) })
		default:
			conn.Close()
		}
	}
}

// serveConn authenticates a client and serves its channels.
func (s *sshServer) serveConn(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	context.AfterFunc(ctx, func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(loginTimeout))
	client, channels, requests, err := ssh.NewServerConn(conn, s.config)
	<-s.logins
	if err != nil {
		return
	}

	_ = conn.SetDeadline(time.Time{})
	go func() {
		s.waitForEndOfKey(ctx, client)
		cancel()
	}()
	s.serveClient(ctx, client, channels, requests)
}

// loginKey names the public key of a client in ssh.Permissions.ExtraData.
type loginKey struct{}

// waitForEndOfKey returns when the key of a client has expired or was deleted, or when ctx ends.
func (s *sshServer) waitForEndOfKey(ctx context.Context, client *ssh.ServerConn) {
	key, _ := client.Permissions.ExtraData[loginKey{}].(ssh.PublicKey)
	for ticks := time.Tick(keyCheckInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
		}
		if _, err := s.checkKey(client, key); err != nil {
			return
		}
	}
}

// serveClient serves the channels and requests of a client until the connection ends.
func (s *sshServer) serveClient(ctx context.Context, client *ssh.ServerConn, channels <-chan ssh.NewChannel, requests <-chan *ssh.Request) {
	ctx, cancel := context.WithCancel(ctx)
	var serving sync.WaitGroup
	defer serving.Wait()

	listeners := newListeners(client)
	defer listeners.closeAll()
	defer cancel() // before the waits: all channels end with the connection

	sshorder.Serve(channels, requests, func(offer ssh.NewChannel) {
		switch offer.ChannelType() {
		case "session":
			serving.Go(func() { s.serveSession(ctx, client, offer) })
		case "direct-tcpip", "direct-streamlocal@openssh.com":
			serving.Go(func() { forward(ctx, offer) })
		default:
			_ = offer.Reject(ssh.UnknownChannelType, "only sessions and forwarding are supported")
		}
	}, func(request *ssh.Request) {
		answer, err := listeners.handle(ctx, request)
		_ = request.Reply(err == nil, answer)
	})
}
