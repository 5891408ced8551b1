package sshd

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"time"

	"golang.org/x/crypto/ssh"
)

// ServeStdio serves SSH to a single client on stdin and stdout. The client needs no key, because only berthd
// starts this program, and only for callers who are allowed to run processes in the container.
//
// The client supplies the host key: the first line of stdin is a hex-encoded Ed25519 seed. That way a client sees the
// same host key on every instance, and the container doesn't store one.
func ServeStdio() error {
	// The server is idle most of the time, so collect garbage more often to save memory.
	debug.SetGCPercent(20)

	conn := &stdioConn{Reader: os.Stdin, Writer: os.Stdout}
	host, err := readHostKey(conn)
	if err != nil {
		return fmt.Errorf("read host key: %w", err)
	}

	server := &sshServer{}
	if err := server.prepare(host, &ssh.ServerConfig{NoClientAuth: true}); err != nil {
		return err
	}

	client, channels, requests, err := ssh.NewServerConn(conn, server.config)
	if err != nil {
		return fmt.Errorf("start SSH connection: %w", err)
	}

	server.serveClient(context.Background(), client, channels, requests)
	return nil
}

// readHostKey reads the line that holds the host key's seed. It doesn't read ahead, because SSH traffic follows.
func readHostKey(r io.Reader) (ssh.Signer, error) {
	line := make([]byte, hex.EncodedLen(ed25519.SeedSize)+1) // the seed and a newline
	if _, err := io.ReadFull(r, line); err != nil {
		return nil, err
	}
	seed, err := hex.DecodeString(string(line[:len(line)-1]))
	if err != nil {
		return nil, err
	}
	return ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(seed))
}

// stdioConn adapts stdin and stdout to net.Conn. It reports placeholder addresses and ignores deadlines.
type stdioConn struct {
	io.Reader
	io.Writer
}

func (*stdioConn) Close() error                     { return os.Stdin.Close() }
func (*stdioConn) LocalAddr() net.Addr              { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }
func (*stdioConn) RemoteAddr() net.Addr             { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }
func (*stdioConn) SetDeadline(time.Time) error      { return nil }
func (*stdioConn) SetReadDeadline(time.Time) error  { return nil }
func (*stdioConn) SetWriteDeadline(time.Time) error { return nil }
