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

// These are the names of the cluster's files in the data directory.
const (
	raftSubdir    = "raft"
	joinStateFile = "cluster.json"
	identityFile  = "node.pem"
	keysFile      = "secret.key"
	nodeIDFile    = "node-id"
	connectFile   = "server-addresses" // written by Connect, one address per line
)

// OldFilesPrefix is the prefix of the directory names that NewOldFilesDir creates.
const OldFilesPrefix = "before-"

// NewOldFilesDir creates a subdirectory of the data directory dir, to keep the files that a command such as
// "berthd join" replaces.
func NewOldFilesDir(dir, command string) (string, error) {
	timestamp := time.Now().UTC().Format("-20060102T150405Z-")
	return os.MkdirTemp(dir, OldFilesPrefix+command+timestamp)
}

// moveAway moves the file or directory called name from dir to oldDir, if it exists.
func moveAway(dir, name, oldDir string) error {
	path := filepath.Join(dir, name)
	err := os.Rename(path, filepath.Join(oldDir, name))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if !errors.Is(err, syscall.EBUSY) {
		return err
	}

	// EBUSY means that path is a mount point, which can't be renamed. Move its contents to a new subdirectory instead.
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

// deleteServerFiles deletes what a worker has left over from being a server: the Raft log and secret.key, including
// the copies that berthd rejoin kept. Only servers may have these, because they expose all of the cluster's secrets.
func deleteServerFiles(dir string, log *slog.Logger) error {
	rejoinDirs, _ := fs.Glob(os.DirFS(dir), OldFilesPrefix+"rejoin-*") // the pattern is valid
	var errs []error
	for _, subdir := range append(rejoinDirs, ".") {
		for _, name := range []string{keysFile, raftSubdir} {
			path := filepath.Join(dir, subdir, name)
			if _, err := os.Lstat(path); err != nil {
				continue
			}

			log.Info("node is now a worker; deleting leftover server file", "path", path)
			errs = append(errs, removeContents(path))

			// Now remove path itself. That has to succeed only for a regular file, which still holds its data.
			info, err := os.Lstat(path)
			if err == nil && info.Mode().IsRegular() {
				errs = append(errs, os.Remove(path))
			} else {
				_ = os.Remove(path) // fails for a mount point, which is empty now
			}
		}
	}
	return errors.Join(errs...)
}

// removeContents deletes everything in a directory, which may be a mount point or a symlink to another disk.
func removeContents(path string) error {
	files, _ := os.ReadDir(path) // a regular file has no contents
	var errs []error
	for _, f := range files {
		errs = append(errs, os.RemoveAll(filepath.Join(path, f.Name())))
	}
	return errors.Join(errs...)
}
