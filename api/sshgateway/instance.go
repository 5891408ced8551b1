package sshgateway

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"berth/internal/words"
	"berth/model"
	"berth/model/process"
)

// connectTimeout limits how long the SSH server of an instance may take to begin a connection. The limit is shorter than
// the time after which package connlimit closes the client's connection, so that the client still gets an error message.
const connectTimeout = 20 * time.Second

// connect starts an SSH server in the container of an instance and returns a connection to it. connect generates a host
// key for this connection only, and sends the seed of the key as the first line of the server's stdin.
func (g *Gateway) connect(ctx context.Context, client, publicKey, loginName string) (*peer, error) {
	seed := make([]byte, ed25519.SeedSize)
	_, _ = rand.Read(seed) // never fails
	host, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(seed))
	if err != nil {
		return nil, fmt.Errorf("load instance host key: %w", err)
	}
	own, server := net.Pipe()
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(connectTimeout, cancel)
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		err := g.cfg.Instances.ServeSSH(ctx, client, publicKey, loginName, process.ExecStreams{
			Stdin: io.MultiReader(strings.NewReader(hex.EncodeToString(seed)+"\n"), server), Stdout: server,
		})
		ended <- err
		_ = server.Close()
	}()
	instance, err := newPeer(ssh.NewClientConn(own, "", &ssh.ClientConfig{User: loginName, HostKeyCallback: ssh.FixedHostKey(host.PublicKey())}))
	if err == nil && timer.Stop() { // Stop returns false after the timeout
		return instance, nil
	}
	_ = own.Close()
	if cause := <-ended; cause != nil {
		err = cause
	}
	if !timer.Stop() {
		err = model.Errorf(model.CodeUnavailable,
			"SSH server in %s didn't respond within %s", loginName, words.Duration(connectTimeout)).
			Advise("Try again, or restart the instance")
	}
	return nil, err
}
