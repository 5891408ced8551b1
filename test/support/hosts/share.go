package hosts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// shareOwner is the UID and GID that own a share on this machine.
const shareOwner = 4242

// AddShare gives all hosts the same writable share, and returns its directory on this machine. A share is a directory,
// usually from a file server, that berthd makes available to containers. AddShare can be called only once per rack. The
// share goes into the hosts' configuration file, so call it before any berthd starts.
func (r *Rack) AddShare(ctx context.Context, name string) (string, error) {
	dir := filepath.Join(r.dir, "share")
	image := filepath.Join(r.dir, "share.img")
	commands := [][]string{
		{"mkdir", dir},
		{"/usr/sbin/mkfs.ext4", "-q", image, "1G"},
		{"mount", "-o", "loop,nosuid", image, dir},
	}
	for _, command := range commands {
		if _, err := runCommand(ctx, "", command...); err != nil {
			return "", err
		}
	}

	if err := os.Chown(dir, shareOwner, shareOwner); err != nil {
		return "", err
	}
	return dir, r.configureShare(name, dir, false)
}

// AddReadOnlyShare gives all hosts a directory on this machine as a share. It works only before any berthd starts.
func (r *Rack) AddReadOnlyShare(name, dir string) error {
	return r.configureShare(name, dir, true)
}

// configureShare appends a share to the hosts' configuration file.
func (r *Rack) configureShare(name, dir string, readOnly bool) error {
	config := filepath.Join(r.dir, "berthd.toml")
	shares, err := os.ReadFile(config)
	if err != nil {
		// There is no file yet, so this is the first share. Tell the hosts to use the file.
		for _, h := range r.Hosts {
			h.Options = append(h.Options, "--config", config)
		}
	}

	shares = fmt.Appendf(shares, "[[share]]\nname = %q\npath = %q\nread_only = %t\n", name, dir, readOnly)
	return os.WriteFile(config, shares, 0o600)
}
