package containerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/internal/message"
	"berth/internal/words"
)

// Each container with a user namespace gets its own block of host user and group IDs, taken from a configured IDRange.
// Blocks never overlap, so a user in one container has no rights over another container's files or processes.

const (
	// idsPerContainer is how many UIDs and GIDs each container gets. Docker uses the same number.
	idsPerContainer = 65_536
	// idLabel is the container label that holds the container's first host ID.
	idLabel = "berth.dev/first-id"
)

// DefaultIDRange is a range that is unused according to systemd's documentation.
var DefaultIDRange = IDRange{First: 1_879_048_192, Last: 2_147_483_647}

// IDRange is an inclusive range of host user and group IDs.
type IDRange struct {
	First, Last int64
}

func (r IDRange) String() string { return fmt.Sprintf("%d-%d", r.First, r.Last) }

// ParseIDRange parses "first-last" and checks that containers can use the range.
func ParseIDRange(text string) (r IDRange, err error) {
	first, last, _ := strings.Cut(text, "-")
	r.First, err = strconv.ParseInt(first, 10, 64)
	if err == nil {
		r.Last, err = strconv.ParseInt(last, 10, 64)
	}
	if err != nil {
		return r, fmt.Errorf("invalid ID range %q (expected e.g. %s)", text, DefaultIDRange)
	}
	return r, r.check()
}

func (r IDRange) check() error {
	const invalidID = 1<<32 - 1 // (uid_t)-1

	size := r.Last - r.First + 1
	if r.First < idsPerContainer || r.Last >= invalidID || size < idsPerContainer {
		return fmt.Errorf("%s: range must contain at least %d IDs, all above %d and below 2^32-1",
			r, idsPerContainer, idsPerContainer-1)
	}
	return nil
}

// idMapping maps a container's IDs to host IDs: 0 becomes first, and so on. The zero value means that the container has
// no user namespace.
type idMapping struct {
	first int64
}

// isUsed reports whether the container has a user namespace.
func (m idMapping) isUsed() bool { return m.first != 0 }

func (m idMapping) specs() []specs.LinuxIDMapping {
	hostID := uint32(m.first) // #nosec G115 -- checked by newIDTable
	return []specs.LinuxIDMapping{{ContainerID: 0, HostID: hostID, Size: idsPerContainer}}
}

// text returns the mapping in the syntax of containerd's mount options.
func (m idMapping) text() string { return fmt.Sprintf("0:%d:%d", m.first, idsPerContainer) }

// withRoot is like text, but also maps the host's root user to an ID that no container has. Overlayfs needs that,
// because it creates directories as the host's root user.
func (m idMapping) withRoot() string {
	return fmt.Sprintf("%s,%d:0:1", m.text(), idsPerContainer)
}

// snapshotLabels returns the labels that tell containerd to apply this mapping to a snapshot.
func (m idMapping) snapshotLabels() map[string]string {
	return map[string]string{
		snapshots.LabelSnapshotUIDMapping: m.text(),
		snapshots.LabelSnapshotGIDMapping: m.text(),
	}
}

// idClaimDir contains a symlink, called a claim, for each block of IDs in use on this host. The link is named after the
// block's first ID. Its target isn't a path, but names the block's owner: the containerd that runs the container.
//
// Only one process can succeed in creating a link, so two berthd processes on one host never hand out the same IDs. A
// reboot empties the directory, which is harmless because it also stops all containers.
const idClaimDir = "/run/berth-ids"

// idTable gives each container its own block of host user and group IDs. The assignments are stored in container
// labels.
type idTable struct {
	ids      IDRange
	owner    string // the target of this table's links in claimDir
	claimDir string

	mu sync.Mutex
	// used maps each container to its first ID. It's nil until load has run.
	used map[string]int64
}

func newIDTable(ids IDRange, owner string) (*idTable, error) {
	ids = cmp.Or(ids, DefaultIDRange)
	return &idTable{ids: ids, owner: owner, claimDir: idClaimDir}, ids.check()
}

// idOwner returns the owner that a claim records for containers in the given containerd and namespace.
func idOwner(address, namespace string) string { return address + "#" + namespace }

// listContainers lists all existing containers.
type listContainers = func(context.Context, ...string) ([]containers.Container, error)

// reserve returns the ID mapping of the container with the given id. If the container has none yet, reserve assigns a
// free block and isNew is true. list is only called to load the table on first use.
func (t *idTable) reserve(ctx context.Context, id string, list listContainers) (m idMapping, isNew bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.used == nil {
		if err := t.load(ctx, list); err != nil {
			return idMapping{}, false, err
		}
	}

	if first, ok := t.used[id]; ok {
		return idMapping{first: first}, false, nil
	}

	for first := t.ids.First; first+idsPerContainer-1 <= t.ids.Last; first += idsPerContainer {
		err := os.Symlink(t.owner, t.claim(first))
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err != nil {
			return idMapping{}, false, fmt.Errorf("claim UID range: %w", err)
		}
		t.used[id] = first
		return idMapping{first: first}, true, nil
	}

	return idMapping{}, false, message.Errorf(
		"isolation.id_range %s is exhausted (used by %s, and possibly by another berthd on this node)",
		t.ids, words.Count(len(t.used), "container"),
	).Advise("Configure a larger range")
}

// claim returns the path of the symlink that claims the block of IDs starting at first.
func (t *idTable) claim(first int64) string {
	return filepath.Join(t.claimDir, strconv.FormatInt(first, 10))
}

// load fills the table from the labels of the existing containers. It creates any missing claims for them, and removes
// t.owner's claims that no container uses. The caller must hold t.mu.
func (t *idTable) load(ctx context.Context, list listContainers) error {
	existing, err := list(ctx)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(t.claimDir, 0o700); err != nil {
		return err
	}

	used := map[string]int64{}
	claimed := map[string]bool{}
	for _, c := range existing {
		first, err := strconv.ParseInt(c.Labels[idLabel], 10, 64)
		if err != nil {
			continue // the container has no user namespace
		}

		claim := t.claim(first)
		used[c.ID] = first
		claimed[claim] = true
		if err := os.Symlink(t.owner, claim); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}

	t.used = used
	return removeIDClaims(t.claimDir, func(claim, owner string) bool {
		return owner == t.owner && !claimed[claim]
	})
}

// removeIDClaims removes the claims for which isStale returns true.
func removeIDClaims(dir string, isStale func(claim, owner string) bool) error {
	claims, err := filepath.Glob(filepath.Join(dir, "*"))
	for _, claim := range claims {
		if owner, readErr := os.Readlink(claim); readErr == nil && isStale(claim, owner) {
			err = errors.Join(err, os.Remove(claim))
		}
	}
	return err
}

// release frees a deleted container's IDs.
func (t *idTable) release(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	first, ok := t.used[id]
	if !ok {
		return
	}
	delete(t.used, id)
	_ = os.Remove(t.claim(first)) // if this fails, load removes the claim after a restart
}
