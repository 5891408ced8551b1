package hosts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// shareOwner is the user of this machine to whom a share belongs.
const shareOwner = 4242

// AddShare gives all hosts the same writable share, as a file server would, and returns its directory on this machine.
// The share is in the configuration file of the hosts, so AddShare works once, and only before a berthd starts.
func (r *Rack) AddShare(ctx context.Context, name string) (string, error) {
	dir, image, config := filepath.Join(r.dir, "share"), filepath.Join(r.dir, "share.img"), filepath.Join(r.dir, "berthd.toml")
	for _, command := range [][]string{{"mkdir", dir}, {"/usr/sbin/mkfs.ext4", "-q", image, "64M"}, {"mount", "-o", "loop,nosuid", image, dir}} {
		if _, err := runCommand(ctx, "", command...); err != nil {
			return "", err
		}
	}
	if err := os.Chown(dir, shareOwner, shareOwner); err != nil {
		return "", err
	}
	for _, h := range r.Hosts {
		h.Options = append(h.Options, "--config", config)
	}
	return dir, os.WriteFile(config, fmt.Appendf(nil, "[[share]]\nname = %q\npath = %q\nread_only = false\n", name, dir), 0o600)
}
