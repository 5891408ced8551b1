package model

import (
	"path"
	"strings"
)

const (
	MaxShares          = 32 // shares per node or run
	MaxShareWorkspaces = 64 // entries in Share.Workspaces
)

// shareDir is the container directory under which shares are mounted by default.
const shareDir = "/shares"

// Share is a directory on a node that several instances can mount. Name, Path, ReadOnly and Workspaces come from the
// node's configuration.
type Share struct {
	Name       string   `json:"name" cbor:"1,keyasint" max:"slug"`
	Path       string   `json:"path,omitempty" cbor:"2,keyasint" doc:"directory on the node; visible only to cluster admins" max:"text"`
	ReadOnly   bool     `json:"read_only" cbor:"3,keyasint,omitempty"`
	Workspaces []string `json:"workspaces,omitempty" cbor:"4,keyasint,omitempty" doc:"IDs or slugs of the workspaces allowed to use the share; omitted if all are. Visible only to cluster admins" max:"workspaces"`
	Problem    string   `json:"problem,omitempty" cbor:"5,keyasint,omitempty" doc:"why the share is unavailable; omitted if it's usable" max:"message"`
	Note       string   `json:"note,omitempty" cbor:"6,keyasint,omitempty" doc:"limitations of the share's filesystem, if any" max:"message"`
	SizeMiB    int64    `json:"size_mib,omitempty" cbor:"7,keyasint,omitempty" doc:"filesystem size"`
	FreeMiB    int64    `json:"free_mib,omitempty" cbor:"8,keyasint,omitempty" doc:"free space, rounded down"`
}

// Allows reports whether runs in workspace w can use the share.
func (s *Share) Allows(w *Workspace) bool {
	return len(s.Workspaces) == 0 || w.IsNamedIn(s.Workspaces)
}

// ShareOnNode is a share along with the node that offers it.
type ShareOnNode struct {
	Node     string `json:"node" doc:"node ID"`
	NodeName string `json:"node_name"`
	Share
}

// ShareMount mounts a share in a run's container. Its text form, also used in JSON, is NAME or NAME:/TARGET.
type ShareMount struct {
	Name   string `cbor:"1,keyasint"`
	Target string `cbor:"2,keyasint"` // directory in the container
}

// MarshalText returns NAME:/TARGET.
func (m ShareMount) MarshalText() ([]byte, error) { return []byte(m.Name + ":" + m.Target), nil }

// UnmarshalText parses NAME or NAME:/TARGET. The target defaults to /shares/NAME. It never fails, so call Validate to
// check the result.
func (m *ShareMount) UnmarshalText(text []byte) error {
	name, target, hasTarget := strings.Cut(string(text), ":")
	if !hasTarget {
		target = path.Join(shareDir, name)
	}
	*m = ShareMount{Name: name, Target: path.Clean(target)}
	return nil
}

// Validate checks the name and the target.
func (m ShareMount) Validate() error {
	if err := ValidateLabel("shares", m.Name, MaxSlug); err != nil {
		return err
	}
	if err := validateName("shares", m.Target, MaxText); err != nil {
		return err
	}
	if !path.IsAbs(m.Target) || m.Target == "/" || path.Clean(m.Target) != m.Target {
		return InvalidField("shares",
			"mount target must be an absolute directory path, e.g. %s:/data (got %.80q)", m.Name, m.Target)
	}
	return nil
}

// validateShares checks each mount, and makes sure that the targets and the data directory aren't nested in one
// another. Nesting would mean creating a mount point inside a share or the data directory.
func (s *RunSpec) validateShares() error {
	if err := validateCount("shares", len(s.Shares), MaxShares); err != nil {
		return err
	}

	type mountPoint struct{ path, description string }
	var used []mountPoint
	if dir := s.DataDir(); dir != "" {
		used = append(used, mountPoint{path.Clean(dir), "the data directory"})
	}

	for _, m := range s.Shares {
		if err := m.Validate(); err != nil {
			return err
		}

		for _, other := range used {
			if containsPath(other.path, m.Target) || containsPath(m.Target, other.path) {
				return InvalidField("shares", "can't mount share %s at %s: overlaps %s at %s",
					m.Name, m.Target, other.description, other.path).
					Advise("Choose a different target with %s:/TARGET", m.Name)
			}
		}
		used = append(used, mountPoint{m.Target, "share " + m.Name})
	}
	return nil
}

// containsPath reports whether name, which must be a clean path, is dir or is inside dir.
func containsPath(dir, name string) bool { return name == dir || strings.HasPrefix(name, dir+"/") }
