package config

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/moby/sys/user"

	"berth/internal/message"
	"berth/runtime/containerd"
)

// Isolation configures how containers are isolated from the host.
type Isolation struct {
	UserNamespace string `toml:"user_namespace" help:"map container root to an unprivileged host user: require, auto (if the kernel supports it) or off"`
	IDRange       string `toml:"id_range" help:"host UID and GID range for containers, as FIRST-LAST (65536 per container); must not overlap /etc/subuid"`
}

// subordinateIDFiles lists the files in which the host assigns ID ranges to its users for their own containers.
var subordinateIDFiles = []string{"/etc/subuid", "/etc/subgid"}

func (c *Isolation) validate() error {
	modes := []containerd.UserNamespaces{
		containerd.UserNamespacesAuto,
		containerd.UserNamespacesRequire,
		containerd.UserNamespacesOff,
	}
	if !slices.Contains(modes, containerd.UserNamespaces(c.UserNamespace)) {
		return fmt.Errorf("config: isolation.user_namespace must be require, auto or off (got %q)", c.UserNamespace)
	}

	ids, err := containerd.ParseIDRange(c.IDRange)
	if err != nil {
		return fmt.Errorf("config: isolation.id_range: %w", err)
	}

	for _, file := range subordinateIDFiles {
		if err := checkOverlap(file, ids); err != nil {
			return fmt.Errorf("config: isolation.id_range %s: %w", c.IDRange, err)
		}
	}
	return nil
}

// checkOverlap returns an error if the file at path, such as /etc/subuid, assigns any of ids to a user other than
// berth. Such a user would have access to the files and processes of berth's containers.
func checkOverlap(path string, ids containerd.IDRange) error {
	entries, err := user.ParseSubIDFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	for _, e := range entries {
		last := e.SubID + e.Count - 1
		overlaps := e.SubID <= ids.Last && last >= ids.First
		if overlaps && e.Name != "berth" {
			return message.Errorf("overlaps %d-%d, which %s assigns to user %s", e.SubID, last, path, e.Name).
				Advise("Choose an unused range")
		}
	}
	return nil
}
