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

// Folder is a folder of this machine, as its user sees it.
type Folder struct {
	Path string // absolute, without links
	// ID differs between folders, and between the users of a folder. A folder that is moved, copied or cloned gets
	// another ID. All machines with the same home directory give a folder in this home directory the same ID.
	ID string
	// Name is for people, such as laptop:~/train.
	Name string
	// Scope identifies the project that the folder is in, for job names. It's the same in all clones and worktrees of a
	// git repository, on any machine. Each directory with a berth.yaml is a project of its own.
	Scope string
	// Repository identifies the project for access to its cache. It equals Scope unless .git may be someone else's work.
	Repository string

	state string // directory for files of this package
}

// Find returns the folder at a path. The first call of a user creates a file in the state directory.
func Find(env local.Env, dir string) (*Folder, error) {
	path, err := env.Abs(dir)
	if err == nil {
		path, err = platform.ResolveLinks(path)
	}
	if err != nil {
		return nil, err
	}

	state, err := stateDir(env)
	if err != nil {
		return nil, err
	}

	// The random seed makes the ids of each user unique. The seed isn't in the configuration directory, because many
	// people copy that directory to their other machines.
	seed, err := output.ReadOrCreate(filepath.Join(state, "folder_seed"), rand.Text)
	if err != nil {
		return nil, message.Errorf("can't save local state for %s: %w", path, err).Advise("Set XDG_STATE_HOME to a writable directory")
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
	machine, _ := os.Hostname() // error ignored: the path alone then names the folder
	name = machine + ":" + path
	identity := name // includes the host name: another machine may have another folder at the same path
	if below, inHome := belowHome(env, path); inHome {
		identity = filepath.Join("~", below)
		name = machine + ":" + identity
	}

	if ignoresCase(filepath.Dir(path)) { // a shell keeps the capitals that were typed after cd
		identity = FoldName(identity)
	}

	sum := hmac.New(sha256.New, []byte(seed))
	sum.Write([]byte(identity))
	return encodeID(sum.Sum(nil)), name
}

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

// belowHome returns path relative to the home directory. path must be absolute and without symbolic links.
func belowHome(env local.Env, path string) (below string, inHome bool) {
	home, err := env.HomeDir()
	if err == nil {
		home, err = platform.ResolveLinks(home)
	}
	if err != nil {
		return "", false
	}
	below, err = filepath.Rel(home, path)
	return below, err == nil && filepath.IsLocal(below)
}
