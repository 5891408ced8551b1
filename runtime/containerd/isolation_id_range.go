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
	if r.First < idsPerContainer || r.Last >= 1<<32-1 || r.Last-r.First+1 < idsPerContainer {
		return fmt.Errorf("%s: range must contain at least %d IDs, all above %d and below 2^32-1", r, idsPerContainer, idsPerContainer-1)
	}
	return nil
}

// idMapping maps a container's IDs to host IDs: 0 becomes first, and so on. The zero value means that the container has
// no user namespace.
type idMapping struct {
	first int64
}

func (m idMapping) isUsed() bool { return m.first != 0 }

func (m idMapping) specs() []specs.LinuxIDMapping {
	return []specs.LinuxIDMapping{{ContainerID: 0, HostID: uint32(m.first), Size: idsPerContainer}} // #nosec G115 -- checked by newIDTable
}

// text returns the mapping in the syntax of containerd's mount options.
func (m idMapping) text() string { return fmt.Sprintf("0:%d:%d", m.first, idsPerContainer) }

// withRoot is like text, but also maps the host's root user to an ID that no container has. Overlayfs needs that,
// because it creates directories as the host's root user.
func (m idMapping) withRoot() string { return fmt.Sprintf("%s,%d:0:1", m.text(), idsPerContainer) }

// snapshotLabels returns the labels with which containerd stores a snapshot for these ids.
func (m idMapping) snapshotLabels() map[string]string {
	return map[string]string{snapshots.LabelSnapshotUIDMapping: m.text(), snapshots.LabelSnapshotGIDMapping: m.text()}
}

// idClaimDir has a symbolic link for each block of ids that a container of this host uses. The name of the link is the
// first id, and its target is the owner: the containerd that has the container. The link is called a claim. Only one
// process can create a link, so two berthd processes on one host never give the same ids to their containers. The
// directory is empty after a reboot, when no container runs.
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

// reserve returns the ids of a container. isNew is false if the container already had ids. list
// must return all existing containers.
func (t *idTable) reserve(
	ctx context.Context, id string, list func(context.Context, ...string) ([]containers.Container, error),
) (m idMapping, isNew bool, err error) {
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

	return idMapping{}, false, message.Errorf("isolation.id_range %s is exhausted (used by %s, and possibly by another berthd on this node)",
		t.ids, words.Count(len(t.used), "container")).Advise("Configure a larger range")
}

func (t *idTable) claim(first int64) string {
	return filepath.Join(t.claimDir, strconv.FormatInt(first, 10))
}

// load reads the IDs of the existing containers, creates any missing claims for them, and removes t.owner's other
// claims.
func (t *idTable) load(ctx context.Context, list func(context.Context, ...string) ([]containers.Container, error)) error {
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
		used[c.ID], claimed[t.claim(first)] = first, true
		if err := os.Symlink(t.owner, t.claim(first)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}

	t.used = used
	return removeIDClaims(t.claimDir, func(claim, owner string) bool { return owner == t.owner && !claimed[claim] })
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
