package cluster

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Names in the data directory.
const (
	raftFolder    = "raft"
	joinStateFile = "cluster.json"
	identityFile  = "node.pem"
	keysFile      = "secret.key"
	nodeIDFile    = "node-id"
	connectFile   = "server-addresses" // from Connect, one address on each line
)

// OldFilesPrefix begins the names of the folders from NewOldFilesDir.
const OldFilesPrefix = "before-"

// NewOldFilesDir creates a folder in a data directory for the old files that a command such as "berthd join" replaces.
func NewOldFilesDir(dir, command string) (string, error) {
	return os.MkdirTemp(dir, OldFilesPrefix+command+time.Now().UTC().Format("-20060102T150405Z-"))
}

// moveAway moves a file or a folder of a data directory to oldDir. A folder that is a mount point can't be renamed
// (EBUSY): then its content moves to a new folder inside the mount point.
func moveAway(dir, name, oldDir string) error {
	path := filepath.Join(dir, name)
	switch err := os.Rename(path, filepath.Join(oldDir, name)); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case !errors.Is(err, syscall.EBUSY):
		return err
	}

	files, err := os.ReadDir(path)
	if err != nil {
		return err
	}

	to := filepath.Join(path, filepath.Base(oldDir))
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}

	for _, f := range files {
		if err := os.Rename(filepath.Join(path, f.Name()), filepath.Join(to, f.Name())); err != nil {
			return err
		}
	}
	return nil
}

// deleteServerFiles deletes the Raft log and the keys in the data directory of a worker, and the copies that berthd
// rejoin has kept. The files are left from a time as a server.
func deleteServerFiles(dir string, log *slog.Logger) error {
	folders, _ := fs.Glob(os.DirFS(dir), OldFilesPrefix+"rejoin-*") // the pattern is valid
	var errs []error
	for _, folder := range append(folders, ".") {
		for _, name := range []string{keysFile, raftFolder} {
			path := filepath.Join(dir, folder, name)
			if _, err := os.Lstat(path); err != nil {
				continue
			}

			log.Info("node is now a worker; deleting leftover server file", "path", path)
			errs = append(errs, removeContents(path))
			if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() {
				errs = append(errs, os.Remove(path))
			} else {
				_ = os.Remove(path) // fails for a mount point, which is empty now
			}
		}
	}
	return errors.Join(errs...)
}

// removeContents deletes everything in a folder, which may be a mount point or a symbolic link to another disk.
func removeContents(path string) error {
	files, _ := os.ReadDir(path) // a regular file has no contents
	var errs []error
	for _, f := range files {
		errs = append(errs, os.RemoveAll(filepath.Join(path, f.Name())))
	}
	return errors.Join(errs...)
}
