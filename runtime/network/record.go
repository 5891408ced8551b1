package network

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"berth/runtime"
)

// record is the on-disk description of an attachment (one container's network). It's written before any part of the
// attachment is created and removed after the last part is gone, so that a crash can't leak anything.
type record struct {
	Spec    runtime.NetworkSpec
	Address netip.Addr // the container's address on the host's bridge
}

// visibleAddress returns the address that processes in the container see. That's r.Address, unless the container is
// part of a gang (a group of containers with a private network), in which case it's the address in that network.
func (r record) visibleAddress() netip.Addr {
	if r.Spec.Gang != nil {
		return runtime.RankAddress(r.Spec.Gang.Rank)
	}
	return r.Address
}

// bridgeInterface returns the name of the container's interface that leads to the bridge.
func (r record) bridgeInterface() string {
	if r.Spec.Gang != nil {
		return wanInterface
	}
	return containerInterface
}

const recordName = "record.json"

var validID = regexp.MustCompile(`^[a-zA-Z0-9_.-]{1,76}$`)

func checkID(id string) error {
	if !validID.MatchString(id) || id == "." || id == ".." {
		return fmt.Errorf("network ID %q must be 1 to 76 letters, digits, hyphens, dots or underscores: %w",
			id, runtime.ErrInvalid)
	}
	return nil
}

func (n *Networks) recordDir(id string) string { return filepath.Join(n.dir, id) }

// nsPath returns the path where an attachment's network namespace is mounted.
func (n *Networks) nsPath(id string) string { return filepath.Join(n.runDir, "netns", id) }

// sysPath returns the path where the sysfs for an attachment's namespace is mounted.
func (n *Networks) sysPath(id string) string { return filepath.Join(n.runDir, "sys", id) }

// attachment returns the paths and addresses that a container needs to use r's network.
func (n *Networks) attachment(r record) runtime.Attachment {
	dir := n.recordDir(r.Spec.ID)
	a := runtime.Attachment{
		NetNS:      n.nsPath(r.Spec.ID),
		SysFS:      n.sysPath(r.Spec.ID),
		Address:    r.Address.String(),
		ResolvConf: filepath.Join(dir, "resolv.conf"),
		Hosts:      filepath.Join(dir, "hosts"),
	}

	if prefix := roceRange(r.Spec); prefix.IsValid() {
		a.RoCERange = prefix.String()
	}
	return a
}

// knownIDs returns the sorted IDs of all attachments, including incomplete ones.
func (n *Networks) knownIDs() ([]string, error) {
	var ids []string
	for _, dir := range []string{n.dir, filepath.Join(n.runDir, "netns")} {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("list networks: %w", err)
		}
		for _, entry := range entries {
			if checkID(entry.Name()) == nil {
				ids = append(ids, entry.Name())
			}
		}
	}

	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// records reads the attachment records from disk, keyed by ID. It skips records that a crash left missing or damaged.
// An attachment without a record can still be removed, but not repaired.
func (n *Networks) records() (map[string]record, error) {
	ids, err := n.knownIDs()
	if err != nil {
		return nil, err
	}

	byID := map[string]record{}
	for _, id := range ids {
		raw, err := os.ReadFile(filepath.Join(n.recordDir(id), recordName))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("network %s: %w", id, err)
		}

		var r record
		if err := json.Unmarshal(raw, &r); err != nil {
			continue
		}
		if r.Spec.ID == id && r.Address.Is4() {
			byID[id] = r
		}
	}
	return byID, nil
}

// saveRecord writes r to disk atomically. It doesn't sync the file, because a power failure that loses the record also
// destroys the rest of the attachment.
func (n *Networks) saveRecord(r record) error {
	raw, err := json.Marshal(r)
	if err != nil {
		return err
	}

	dir := n.recordDir(r.Spec.ID)
	if err := os.MkdirAll(dir, 0o755); err != nil { // #nosec G301 -- files in it are mounted into containers
		return err
	}

	path := filepath.Join(dir, recordName)
	if err := os.WriteFile(path+".new", raw, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}
