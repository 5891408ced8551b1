package sshd

import (
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/crypto/ssh"

	"berth/internal/durablefile"
	"berth/internal/message"
)

// HostKeyName is the name of the file that stores the server's private key.
const HostKeyName = "host_ed25519"

// hostKey returns the server's host key, generating it on first use. An unreadable key is never replaced, because
// clients reject a server whose key has changed.
func hostKey(dir string) (ssh.Signer, error) {
	path := filepath.Join(dir, HostKeyName)
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		content, err = makeHostKey(path)
	}
	if err != nil {
		return nil, fmt.Errorf("host key: %w", err)
	}

	signer, err := ssh.ParsePrivateKey(content)
	if err != nil {
		return nil, message.Errorf("invalid host key %s: %w", path, err).
			Advise("Delete the file to generate a new key (clients will warn that it changed)")
	}
	return signer, nil
}

// makeHostKey generates a key, writes it to path atomically, and returns the file's content.
func makeHostKey(path string) ([]byte, error) {
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}

	block, err := ssh.MarshalPrivateKey(private, "berth")
	if err != nil {
		return nil, err
	}

	content := pem.EncodeToMemory(block)
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return content, durablefile.Write(path, content)
}
