// Package sshgateway provides SSH access without the berth client: ssh INSTANCE@HOST -p PORT. It authenticates users by
// their stored SSH keys, and forwards all channels and requests to an SSH server in the instance's container.
package sshgateway

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"

	"berth/internal/connlimit"
	"berth/model"
	"berth/model/process"
)

// Instances finds users by their SSH keys, and opens their instances. Public keys have the form of
// authorized_keys, without a comment. All methods are safe for concurrent use.
type Instances interface {
	// FindSSHUser returns the user with a public key. client is the address of the SSH client. If several users have
	// stored the key, the login name decides (see ServeSSH).
	FindSSHUser(ctx context.Context, client, publicKey, loginName string) (user string, err error)
	// ServeSSH runs an SSH server for one client in the container of an instance, and returns when the server
	// has ended, or when the user of the key may not enter the instance any more. loginName is NAME or
	// NAME.WORKSPACE.
	ServeSSH(ctx context.Context, client, publicKey, loginName string, streams process.ExecStreams) error
}

// Config configures a Gateway. All fields except MaxConnections are required.
type Config struct {
	Instances      Instances
	HostKey        ed25519.PrivateKey
	MaxConnections int // of users with a stored key; 0: no limit
	Log            *slog.Logger
}

// Gateway is an SSH server that passes its clients on to the SSH servers of instances.
type Gateway struct {
	cfg      Config
	host     ssh.Signer
	channels sync.Map // user → chan struct{}, full while the user has maxChannels open channels
}

const (
	// maxChannels limits the open channels of a user. The SSH library can have 2 MiB in memory for each
	// direction of a channel.
	maxChannels = 256
	// maxKeys is the number of SSH keys that a client may try: an SSH agent can have many.
	maxKeys = 20
	// The permissions of an authenticated client contain its user and its public key.
	userExtension, keyExtension = "user", "key"
)

// New returns a gateway. New starts nothing.
func New(c Config) (*Gateway, error) {
	host, err := ssh.NewSignerFromKey(c.HostKey)
	if err != nil {
		return nil, fmt.Errorf("load SSH gateway host key: %w", err)
	}
	return &Gateway{cfg: c, host: host}, nil
}

// Fingerprint returns the fingerprint of a host key, as ssh shows it at the first connection.
func Fingerprint(key ed25519.PrivateKey) string {
	public, err := ssh.NewPublicKey(key.Public())
	if err != nil {
		panic(err) // every Ed25519 key can be converted
	}
	return ssh.FingerprintSHA256(public)
}

// Serve accepts connections until ctx ends, and then ends all connections.
func (g *Gateway) Serve(ctx context.Context, listener net.Listener) error {
	ctx, cancel := context.WithCancel(ctx)
	var serving sync.WaitGroup
	defer serving.Wait()
	defer cancel() // before serving.Wait
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	limited := connlimit.New(g.cfg.MaxConnections).Listen(listener)
	for {
		conn, err := limited.Accept()
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("serve %s: %w", listener.Addr(), err)
		case err != nil: // a temporary error, such as too many open files
			g.cfg.Log.Warn("failed to accept SSH connection", "error", err)
			time.Sleep(acceptPause)
			continue
		}
		serving.Go(func() { g.serveClient(ctx, conn.(*connlimit.Conn)) })
	}
}

// acceptPause is the pause after an error of the listener.
const acceptPause = 50 * time.Millisecond

// serveClient authenticates a client, connects the client with its instance, and returns when one of the
// two connections has ended. Until the client is connected, the limits for anonymous clients apply:
// connlimit closes the connection after 30 s.
func (g *Gateway) serveClient(ctx context.Context, conn *connlimit.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer func() { _ = conn.Close() }()
	client, err := newPeer(ssh.NewServerConn(conn, g.serverConfig(ctx)))
	if err != nil {
		g.cfg.Log.Debug("SSH client rejected", "client", conn.RemoteAddr(), "error", err)
		return
	}
	identity := client.Conn.(*ssh.ServerConn).Permissions.Extensions
	user := identity[userExtension]
	instance, err := g.connect(ctx, conn.RemoteAddr().String(), identity[keyExtension], client.User())
	if err == nil {
		defer func() { _ = instance.Close() }()
		if !conn.SetClient("the user " + user) {
			err = model.Errorf(model.CodeTooManyRequests, "too many SSH connections").Advise("Close some and try again")
		}
	}
	if err != nil {
		g.cfg.Log.Info("failed to connect SSH client", "client", conn.RemoteAddr(), "user", user, "login", client.User(), "error", err)
		client.refuse(err)
		return
	}
	g.cfg.Log.Info("SSH client connected", "client", conn.RemoteAddr(), "user", user, "login", client.User())
	open, _ := g.channels.LoadOrStore(user, make(chan struct{}, maxChannels))
	join(client, instance, open.(chan struct{}))
}

// serverConfig accepts clients with a stored SSH key. The login name isn't checked before the key, so that
// anonymous clients can't find out which instances exist.
func (g *Gateway) serverConfig(ctx context.Context) *ssh.ServerConfig {
	config := &ssh.ServerConfig{
		ServerVersion: "SSH-2.0-berth", MaxAuthTries: maxKeys,
		PublicKeyCallback: func(client ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
			text := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
			user, err := g.cfg.Instances.FindSSHUser(ctx, client.RemoteAddr().String(), text, client.User())
			if err != nil {
				return nil, err
			}
			return &ssh.Permissions{Extensions: map[string]string{userExtension: user, keyExtension: text}}, nil
		},
		KeyboardInteractiveCallback: explainRefusal,
	}
	config.AddHostKey(g.host)
	return config
}

// explainRefusal tells people what to do when none of their keys is stored. It uses the method keyboard-interactive,
// which clients try after all keys. It then answers with "partial success", and offers only a method that always fails,
// so that the client doesn't repeat keyboard-interactive.
func explainRefusal(_ ssh.ConnMetadata, show ssh.KeyboardInteractiveChallenge) (*ssh.Permissions, error) {
	const advice = "Your SSH key isn't registered with berth, has expired, or isn't allowed from this address. " +
		"To add it, run this on a machine where you're logged in to berth: berth ssh-key add FILE.pub"
	if _, err := show("", advice, nil, nil); err != nil {
		return nil, err
	}
	return nil, &ssh.PartialSuccessError{Next: ssh.ServerAuthCallbacks{
		PublicKeyCallback: func(ssh.ConnMetadata, ssh.PublicKey) (*ssh.Permissions, error) {
			return nil, errors.New("unknown SSH key")
		},
	}}
}
