// Package folder manages the local directory behind berth up. It assigns the directory an ID, confines file access to
// it, and remembers what the user has approved for each image, such as secrets. It also selects files to upload, and
// remembers which directory each instance is synced from.
package folder

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/platform"
)

// Folder is a directory on this machine, as seen by one user.
type Folder struct {
	// Path is absolute, with symlinks resolved.
	Path string

	// ID is unique to the directory and the user. It changes if the directory is moved, copied or cloned. Inside a home
	// directory that several machines share, it's the same on all of them.
	ID string

	// Name is for display, such as laptop:~/train.
	Name string

	// Scope identifies the project that the directory belongs to. Job names are looked up within a project. Scope is
	// the same in all clones and worktrees of a git repository, on any machine. Each directory with a berth.yaml is a
	// separate project.
	Scope string

	// Repository is the ID that gives access to the project's cache. It's the same as Scope, unless someone else could
	// have forged the .git directory.
	Repository string

	state string // the directory where this package keeps its own files
}

// Find returns the Folder for a directory. A user's first call creates a file in the state directory.
func Find(env local.Env, dir string) (*Folder, error) {
	path, err := env.Abs(dir)
	if err != nil {
		return nil, err
	}
	path, err = platform.ResolveLinks(path)
	if err != nil {
		return nil, err
	}

	state, err := stateDir(env)
	if err != nil {
		return nil, err
	}

	// The random seed makes each user's IDs unique. It's kept in the state directory rather than the configuration
	// directory, which many people copy to their other machines.
	seed, err := output.ReadOrCreate(filepath.Join(state, "folder_seed"), rand.Text)
	if err != nil {
		return nil, message.Errorf("can't save local state for %s: %w", path, err).
			Advise("Set XDG_STATE_HOME to a writable directory")
	}
	return newFolder(env, path, state, seed), nil
}

func newFolder(env local.Env, path, state, seed string) *Folder {
	id, name := identify(env, seed, path)
	scope, repository := identifyProject(path, state, func(other string) string {
		id, _ := identify(env, seed, other)
		return id
	})
	return &Folder{Path: path, ID: id, Name: name, Scope: scope, Repository: repository, state: state}
}

// identify returns Folder.ID and Folder.Name for a path.
func identify(env local.Env, seed, path string) (id, name string) {
	machine, _ := os.Hostname() // without a host name, the path alone identifies the directory
	name = machine + ":" + path

	// Outside the home directory, the same path on another machine is a different directory, so the ID depends on the
	// host name. A home directory may be shared between machines, so IDs inside it don't.
	identity := name
	if rel, inHome := relativeToHome(env, path); inHome {
		identity = filepath.Join("~", rel)
		name = machine + ":" + identity
	}

	// On a case-insensitive filesystem, the path has whatever capitalization the user typed after cd. That must not
	// change the ID.
	if ignoresCase(filepath.Dir(path)) {
		identity = FoldName(identity)
	}

	sum := hmac.New(sha256.New, []byte(seed))
	sum.Write([]byte(identity))
	return encodeID(sum.Sum(nil)), name
}

// encodeID turns a hash into a 24-character ID. Base32 encodes 15 bytes without padding.
func encodeID(hash []byte) string {
	return strings.ToLower(base32.StdEncoding.EncodeToString(hash[:15]))
}

// stateDir returns berth's directory for files that belong to this machine and user.
func stateDir(env local.Env) (string, error) {
	if dir := env.Get("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "berth"), nil
	}
	home, err := env.HomeDir()
	if err != nil {
		return "", errors.New("can't save local state: neither HOME nor XDG_STATE_HOME is set")
	}
	return filepath.Join(home, ".local", "state", "berth"), nil
}

// resolvedHome returns the user's home directory with symlinks resolved.
func resolvedHome(env local.Env) (string, error) {
	home, err := env.HomeDir()
	if err != nil {
		return "", err
	}
	return platform.ResolveLinks(home)
}

// relativeToHome returns path relative to the home directory, and reports whether path is inside the home directory.
// path must be absolute, with symlinks resolved.
func relativeToHome(env local.Env, path string) (rel string, inHome bool) {
	home, err := resolvedHome(env)
	if err != nil {
		return "", false
	}
	rel, err = filepath.Rel(home, path)
	return rel, err == nil && filepath.IsLocal(rel)
}
