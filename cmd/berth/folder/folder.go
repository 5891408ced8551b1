// Package folder handles a local folder for which berth up creates an instance. The package gives the folder an id,
// opens files only inside of the folder, and stores what the user has allowed each image to get, such as secrets. The
// package also selects the files of an upload, and finds the files that have changed since an upload.
package folder

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"berth/cmd/berth/output"
)

// Folder is a folder of this machine, as its user sees it.
type Folder struct {
	Path string // absolute, without links
	// ID differs between folders, and between the users of a folder. A folder that is moved, copied or cloned gets
	// another ID. All machines with the same home directory give a folder in this home directory the same ID.
	ID string
	// Name is for people, such as laptop:~/train.
	Name string

	state string // directory for files of this package
}

// Find returns the folder at a path. The first call of a user creates a file in the state directory.
func Find(dir string) (*Folder, error) {
	path, err := filepath.Abs(dir)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return nil, err
	}
	state, err := stateDir()
	if err != nil {
		return nil, err
	}
	// The random seed makes the ids of each user unique. The seed isn't in the configuration directory, because many
	// people copy that directory to their other machines.
	seed, err := output.ReadOrCreate(filepath.Join(state, "folder_seed"), rand.Text)
	if err != nil {
		return nil, fmt.Errorf("remember which instance belongs to %s: %w: set XDG_STATE_HOME to a directory in which you can write", path, err)
	}
	machine, _ := os.Hostname() // error ignored: the path alone then names the folder
	name := machine + ":" + path
	identity := name // includes the host name: another machine may have another folder at the same path
	if below, isInHome := belowHome(path); isInHome {
		identity = filepath.Join("~", below)
		name = machine + ":" + identity
	}
	sum := hmac.New(sha256.New, []byte(seed))
	sum.Write([]byte(identity))
	id := base32.StdEncoding.EncodeToString(sum.Sum(nil)[:15])
	return &Folder{Path: path, ID: strings.ToLower(id), Name: name, state: state}, nil
}

// stateDir returns berth's directory for files that belong to this machine and user.
func stateDir() (string, error) {
	if dir := os.Getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "berth"), nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", errors.New("berth can't remember which instance belongs to this directory: set HOME or XDG_STATE_HOME")
	}
	return filepath.Join(home, ".local", "state", "berth"), nil
}

// belowHome returns path relative to the home directory. path must be absolute and without symbolic links.
func belowHome(path string) (below string, isInHome bool) {
	home, err := os.UserHomeDir()
	if err == nil {
		home, err = filepath.EvalSymlinks(home)
	}
	if err != nil {
		return "", false
	}
	below, err = filepath.Rel(home, path)
	return below, err == nil && filepath.IsLocal(below)
}

// ErrOutside is the error for a file or directory that isn't inside of the folder.
var ErrOutside = errors.New("outside of the directory")

// OpenFile opens a regular file for reading that must be inside of the folder, also if a part of the path is a link.
func (f *Folder) OpenFile(path string) (*os.File, error) { return openInside(f, path, openRegular) }

// openRegular opens a regular file for reading. With O_NONBLOCK, a named pipe is refused instead of blocking the open.
func openRegular(root *os.Root, name string) (*os.File, error) {
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		file.Close()
		return nil, cmp.Or(err, fmt.Errorf("%s isn't a regular file", file.Name()))
	}
	return file, nil
}

// OpenDir opens a directory that must be inside of the folder, also if a part of the path is a link.
func (f *Folder) OpenDir(path string) (*os.Root, error) {
	return openInside(f, path, (*os.Root).OpenRoot)
}

func openInside[T any](f *Folder, path string, open func(*os.Root, string) (T, error)) (opened T, err error) {
	root, err := os.OpenRoot(f.Path)
	if err != nil {
		return opened, err
	}
	defer root.Close()
	below, err := filepath.Rel(f.Path, path)
	if err != nil {
		return opened, err
	}
	opened, err = open(root, below)
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return opened, err
	}
	if target, linkErr := filepath.EvalSymlinks(path); linkErr == nil && !f.Contains(target) {
		return opened, fmt.Errorf("%s is %w %s", target, ErrOutside, f.Path)
	}
	return opened, err
}

// ErrOtherOwner is the error for a file that another user could have written.
var ErrOtherOwner = errors.New("belongs to another user")

// ReadOwnFile returns the content of a file. The file and its folder must belong to the user or to root. If root uses
// sudo, they may also belong to the user before sudo. Git has the same rule for repositories (safe.directory).
func ReadOwnFile(file string) ([]byte, error) {
	dir := filepath.Dir(file)
	if err := checkOwner(dir, func() (os.FileInfo, error) { return os.Stat(dir) }); err != nil {
		return nil, err
	}
	if err := checkOwner(file, func() (os.FileInfo, error) { return os.Lstat(file) }); err != nil { // a link has an owner too
		return nil, err
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := checkOwner(file, f.Stat); err != nil {
		return nil, err
	}
	return io.ReadAll(f)
}

func checkOwner(path string, stat func() (os.FileInfo, error)) error {
	info, err := stat()
	if err != nil {
		return err
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok && !slices.Contains(ownUIDs(), owner.Uid) {
		return fmt.Errorf("%s %w (uid %d)", path, ErrOtherOwner, owner.Uid)
	}
	return nil
}

func ownUIDs() []uint32 {
	own := []uint32{0, uint32(os.Geteuid())}
	if uid, err := strconv.ParseUint(os.Getenv("SUDO_UID"), 10, 32); err == nil && os.Geteuid() == 0 {
		own = append(own, uint32(uid))
	}
	return own
}
