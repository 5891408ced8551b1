package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"berth/daemon/config"
	"berth/internal/durablefile"
	"berth/internal/message"
)

const lockFile = "lock" // in the data directory

// lockDataDir is lockDir for a data directory that this berthd must be able to read.
func lockDataDir(dir string) (unlock func(), err error) {
	if _, err := readDataVersion(dir); err != nil {
		return nil, err
	}
	return lockDir(dir)
}

// lockDir creates the data directory (0700) and locks it, so that two daemons never write
// one Raft log. The kernel releases the lock when the process ends.
func lockDir(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}

	path := filepath.Join(dir, lockFile)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600) // #nosec G304 -- below the operator's data_dir
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}

	if err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err == nil {
		err = os.WriteFile(path, fmt.Appendf(nil, "%d\n", os.Getpid()), 0o600)
	}
	if err == nil {
		return func() { _ = f.Close() }, nil
	}

	_ = f.Close()
	if errors.Is(err, syscall.EWOULDBLOCK) {
		holder, _ := os.ReadFile(path) // #nosec G304 -- as above
		return nil, message.Errorf("data directory %s is in use by another berthd (pid %s)", dir, strings.TrimSpace(string(holder))).
			Advise("Stop that process, or use a different --data-dir")
	}
	return nil, fmt.Errorf("lock %s: %w", path, err)
}

// whileStopped returns a function that calls run with the lock of the data directory, so berthd must not run. The data
// may be of a newer version, so that `berthd clear` of any version works.
func whileStopped(run runFunc) runFunc {
	return func(cmd *cobra.Command, cfg config.Config) error {
		unlock, err := lockDir(cfg.DataDir)
		if err != nil {
			return fmt.Errorf("berthd must be stopped first: %w", err)
		}
		defer unlock()
		return run(cmd, cfg)
	}
}

// runDirFile has the path of the run directory, and dataDirFile the path of the data directory. With these files,
// berthd clear finds the run directory without the flags of berthd run, and never clears the run directory of another
// berthd.
const (
	runDirFile  = "run-dir"  // in the data directory
	dataDirFile = "data-dir" // in the run directory
)

// recordDirs writes runDirFile and dataDirFile.
func recordDirs(c config.Config) error {
	var errs []error
	for file, dir := range map[string]string{filepath.Join(c.DataDir, runDirFile): c.RunDir, filepath.Join(c.RunDir, dataDirFile): c.DataDir} {
		if recordedDir(file) != dir {
			errs = append(errs, durablefile.Write(file, []byte(dir+"\n")))
		}
	}
	return errors.Join(errs...)
}

// recordedDir returns the directory that a file of recordDirs names; empty: none.
func recordedDir(file string) string {
	text, _ := os.ReadFile(file) // #nosec G304 -- below the operator's directories
	return strings.TrimSuffix(string(text), "\n")
}

// makePrivateDirs creates the directories whose files only berthd and the containers of a run may read.
// The data directory itself may be open to all users of the host. Mode 0700 doesn't lock containers out, because runc
// mounts their files as root.
func makePrivateDirs(c config.Config) error {
	for _, dir := range []string{
		filepath.Join(c.DataDir, "logs"), filepath.Join(c.DataDir, "notices"), c.NetworkDir(), volumesDir(c), c.NetworkRunDir(),
	} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		if err := os.Chmod(dir, 0o700); err != nil { // #nosec G302 -- a directory
			return err
		}
	}
	return nil
}
