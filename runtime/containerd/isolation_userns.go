package containerd

import (
	"fmt"
	"os"
	"sync"

	"github.com/containerd/containerd/v2/core/mount"
	"golang.org/x/sys/unix"
)

// maxUserNamespaces is the capacity of the userNamespaces cache. Most hosts need far fewer entries, because each
// container gets the lowest free block of IDs, so the same mappings keep recurring.
const maxUserNamespaces = 1024

// userNamespaces caches the user namespaces for ID-mapped mounts. Creating one requires a new process, which takes a
// few milliseconds.
type userNamespaces struct {
	mu     sync.Mutex
	cached map[string]*os.File // keyed by the UID and GID mappings
}

// open returns a user namespace with the given mappings, which use the syntax of idMapping.text. The caller must close
// the file.
func (n *userNamespaces) open(uids, gids string) (*os.File, error) {
	n.mu.Lock()
	defer n.mu.Unlock()

	key := uids + " " + gids
	file := n.cached[key]
	if file == nil {
		var err error
		file, err = mount.GetUsernsFD(uids, gids)
		if err != nil {
			return nil, fmt.Errorf("create user namespace: %w", err)
		}
		if n.cached == nil || len(n.cached) >= maxUserNamespaces {
			n.reset()
		}
		n.cached[key] = file
	}

	// Return a duplicate, so that the caller and the cache can close their files independently.
	fd, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open user namespace: %w", err)
	}
	return os.NewFile(uintptr(fd), file.Name()), nil // #nosec G115 -- a file descriptor isn't negative
}

// close closes all user namespaces. The kernel deletes the namespaces that no mount uses.
func (n *userNamespaces) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reset()
}

// reset closes all user namespaces and empties the cache. The caller must hold n.mu.
func (n *userNamespaces) reset() {
	for _, file := range n.cached {
		_ = file.Close()
	}
	n.cached = map[string]*os.File{}
}
