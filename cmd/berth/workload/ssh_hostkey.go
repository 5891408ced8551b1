package workload

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"path/filepath"

	"golang.org/x/crypto/ssh"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/message"
)

// sshHostSeed returns the hex-encoded Ed25519 seed of the SSH host key, creating it on first use. The client sends the
// seed to the SSH server in the instance, so this user sees the same host key on every instance.
func sshHostSeed(env local.Env) (string, error) {
	file, err := sshFile(env, "ssh_host_key")
	if err != nil {
		return "", fmt.Errorf("save SSH host key: %w", err)
	}

	text, err := output.ReadOrCreate(file, func() string {
		seed := make([]byte, ed25519.SeedSize)
		_, _ = rand.Read(seed) // never fails
		return hex.EncodeToString(seed)
	})
	if err != nil {
		return "", fmt.Errorf("create SSH host key: %w", err)
	}
	return text, nil
}

// writeKnownHosts writes a known_hosts file with the host key that all instances share, and returns its path.
func writeKnownHosts(env local.Env) (file string, err error) {
	text, err := sshHostSeed(env)
	if err != nil {
		return "", err
	}

	seed, err := hex.DecodeString(text)
	if err != nil || len(seed) != ed25519.SeedSize {
		return "", message.Errorf("ssh_host_key in berth's config directory is corrupt").
			Advise("Delete the file and try again")
	}

	key, err := ssh.NewPublicKey(ed25519.NewKeyFromSeed(seed).Public())
	if err != nil {
		return "", err
	}

	if file, err = sshFile(env, "ssh_known_hosts"); err != nil {
		return "", err
	}
	return file, output.WritePrivate(file, fmt.Appendf(nil, "%s %s", sshHostAlias, ssh.MarshalAuthorizedKey(key)))
}

// sshHostAlias is the name that all instances share in the known_hosts file.
const sshHostAlias = "berth"

// sshFile returns the path of a file in berth's config directory.
func sshFile(env local.Env, name string) (string, error) {
	dir, err := cli.ConfigDir(env)
	return filepath.Join(dir, name), err
}
