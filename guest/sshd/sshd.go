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
	// ExplicitKeysVariable names the environment variable that lists authorized public keys directly, one per line.
	ExplicitKeysVariable = "BERTH_SSH_KEY"
	// StoredKeysVariable names the environment variable that holds the path of an authorized_keys file. The file lists
	// the SSH keys that the container's owner has added to berth.
	StoredKeysVariable = "BERTH_AUTHORIZED_KEYS"

	// These limit how long a client can take to authenticate, and how many clients can be authenticating at once.
	loginTimeout = 30 * time.Second
	maxLogins    = 32

	// keyCheckInterval is how often an open connection checks that its key is still valid.
	keyCheckInterval = time.Second
)

// Serve runs an SSH server until it receives SIGTERM, SIGINT or SIGHUP. The host key is stored in dir.
// Every client runs as this process's user, regardless of the login name it sends.
func Serve(port, dir string) error {
	// The server is idle most of the time, so collect garbage more often to save memory.
	debug.SetGCPercent(20)

	server, err := newSSHServer(os.Getenv(ExplicitKeysVariable), os.Getenv(StoredKeysVariable), dir)
	if err != nil {
		return err
	}

	listener, err := Listen(port)
	if err != nil {
		return err
	}

	// SIGHUP is included for the sake of child processes. If the server was started with nohup, they would otherwise
	// ignore the signal too, whereas a handled signal is reset to its default action on exec.
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT, unix.SIGHUP)
	defer stop()

	fmt.Fprintf(os.Stderr, "berth: SSH server listening on %s (host key %s)\n", listener.Addr(), server.fingerprint)
	unexpired := func(k authorizedKey) bool { return !k.hasExpired() }
	if !slices.ContainsFunc(server.knownKeys(), unexpired) {
		fmt.Fprintln(os.Stderr, "berth: no authorized SSH keys yet. To add yours: berth ssh-key add FILE.pub")
	}

	server.serve(ctx, listener)
	return nil
}

// ServeKey runs an SSH server until ctx is done. host is the server's host key, and client is the only public key that
// it accepts. logins limits how many clients can be authenticating at once.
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
	// -1 selects the kernel's keep-alive defaults, as OpenSSH does, so that a terminal survives hours offline.
	socket := net.ListenConfig{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: -1, Interval: -1, Count: -1}}
	return socket.Listen(context.Background(), "tcp", net.JoinHostPort("", port))
}

// sshServer holds the state that all connections to a server share.
type sshServer struct {
	config      *ssh.ServerConfig
	explicit    []authorizedKey // authorized keys that were given at startup
	storedPath  string          // authorized_keys file that is reread for every key check, or empty
	fingerprint string          // the host key's fingerprint
	account     account.Account // the Unix user that every session runs as
	logins      chan struct{}   // semaphore with a slot for each client that is still authenticating
}

// newSSHServer returns a server that accepts the explicit keys and those in the file at storedPath, if that isn't
// empty. The file may change at any time. The host key is stored in dir.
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

// prepare sets the server's host key and configuration. It also changes this process's working directory to the home
// directory, where all sessions start.
func (s *sshServer) prepare(host ssh.Signer, config *ssh.ServerConfig) error {
	config.ServerVersion = "SSH-2.0-berth"
	config.AddHostKey(host)
	s.config = config
	s.fingerprint = ssh.FingerprintSHA256(host.PublicKey())
	s.logins = make(chan struct{}, maxLogins)
	s.account = account.Current()
	return os.Chdir(s.account.Directory())
}

// knownKeys returns all keys, including expired ones. A missing file counts as empty, and an invalid one is used up to
// its first bad line.
func (s *sshServer) knownKeys() []authorizedKey {
	text, _ := os.ReadFile(s.storedPath)
	stored, _ := parseKeys(string(text))
	return append(stored, s.explicit...)
}

// serve accepts connections until ctx is done, and then closes all sessions.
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

		// Drop the connection if too many clients are already authenticating.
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
	<-s.logins // release the slot that serve acquired
	if err != nil {
		return
	}
	_ = conn.SetDeadline(time.Time{})

	// Disconnect the client as soon as its key is no longer valid.
	go func() {
		s.waitUntilKeyInvalid(ctx, client)
		cancel()
	}()
	s.serveClient(ctx, client, channels, requests)
}

// loginKey is the map key under which ssh.Permissions.ExtraData stores the client's public key.
type loginKey struct{}

// waitUntilKeyInvalid blocks until the client's key expires or is deleted, or ctx is done.
func (s *sshServer) waitUntilKeyInvalid(ctx context.Context, client *ssh.ServerConn) {
	key, _ := client.Permissions.ExtraData[loginKey{}].(ssh.PublicKey)
	ticks := time.Tick(keyCheckInterval)
	for {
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

// serveClient serves a client's channels and requests until the connection closes.
func (s *sshServer) serveClient(
	ctx context.Context, client *ssh.ServerConn, channels <-chan ssh.NewChannel, requests <-chan *ssh.Request,
) {
	ctx, cancel := context.WithCancel(ctx)
	var serving sync.WaitGroup
	defer serving.Wait()

	listeners := newListeners(client)
	defer listeners.closeAll()
	defer cancel() // must run before the deferred waits, because it's what stops the channels

	handleChannel := func(offer ssh.NewChannel) {
		switch offer.ChannelType() {
		case "session":
			serving.Go(func() { s.serveSession(ctx, client, offer) })
		case "direct-tcpip", "direct-streamlocal@openssh.com":
			serving.Go(func() { forward(ctx, offer) })
		default:
			_ = offer.Reject(ssh.UnknownChannelType, "only sessions and forwarding are supported")
		}
	}
	handleRequest := func(request *ssh.Request) {
		reply, err := listeners.handle(ctx, request)
		_ = request.Reply(err == nil, reply)
	}
	sshorder.Serve(channels, requests, handleChannel, handleRequest)
}
