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
	"berth/state/format0"
)

// lockFile is the file in the data directory that berthd locks. It contains the holder's PID.
const lockFile = "lock"

// lockDataDir is like lockDir, but first checks that this berthd can read the data.
func lockDataDir(dir string) (unlock func(), err error) {
	if err := checkReadableData(dir); err != nil {
		return nil, err
	}
	unlock, err = lockDir(dir)
	if err != nil {
		return nil, err
	}

	// The directory can still name the berthd of format 0 if it has no Raft log. That name must not mark the next log.
	recorded, err := readDataVersion(dir)
	if err == nil && format0.IsRelease(recorded.Release) {
		err = forgetDataVersion(dir)
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// errDirInUse is the cause of lockDir's error if another process holds the lock.
var errDirInUse = errors.New("in use by another berthd")

// openStoppedDataDir is openDataDir for a command that can't run at the same time as the daemon.
func openStoppedDataDir(cmd *cobra.Command, c config.Config) (closeDir func(), err error) {
	closeDir, err = openDataDir(cmd.Context(), c, newLog(c, cmd.ErrOrStderr()))
	if errors.Is(err, errDirInUse) {
		return nil, fmt.Errorf("berthd must be stopped first: %w", err)
	}
	return closeDir, err
}

// lockDir creates and locks the data directory, so that two daemons never write to the same Raft log.
// The kernel releases the lock when the process exits.
func lockDir(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}

	path := filepath.Join(dir, lockFile)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600) // #nosec G304 -- below the operator's data_dir
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}

	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = f.Close()
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}

		// The PID only improves the message, so a read error doesn't matter.
		holder, _ := os.ReadFile(path) // #nosec G304 -- as above
		pid := strings.TrimSpace(string(holder))
		return nil, message.Errorf("data directory %s is %w (pid %s)", dir, errDirInUse, pid).
			Advise("Stop that process, or use a different --data-dir")
	}

	// Record who holds the lock.
	if err := os.WriteFile(path, fmt.Appendf(nil, "%d\n", os.Getpid()), 0o600); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() { _ = f.Close() }, nil
}

// whileStopped wraps run so that it holds the data directory's lock, and therefore fails if berthd is running.
// It doesn't check the data's version, so that any version of "berthd clear" works.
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

// The data directory (persistent state) and the run directory (runtime files, such as /run/berth) each contain a file
// with the other's path. This lets "berthd clear" find the run directory without the flags that "berthd run" was given,
// and keeps it from clearing a run directory that belongs to another berthd.
const (
	runDirFile  = "run-dir"  // in the data directory
	dataDirFile = "data-dir" // in the run directory
)

// recordDirs writes runDirFile and dataDirFile.
func recordDirs(c config.Config) error {
	var errs []error
	dirsByFile := map[string]string{
		filepath.Join(c.DataDir, runDirFile): c.RunDir,
		filepath.Join(c.RunDir, dataDirFile): c.DataDir,
	}
	for file, dir := range dirsByFile {
		if recordedDir(file) != dir {
			errs = append(errs, durablefile.Write(file, []byte(dir+"\n")))
		}
	}
	return errors.Join(errs...)
}

// recordedDir returns the path that recordDirs wrote to file, or "" if the file can't be read.
func recordedDir(file string) string {
	text, _ := os.ReadFile(file) // #nosec G304 -- below the operator's directories
	return strings.TrimSuffix(string(text), "\n")
}

// makePrivateDirs creates the directories whose files must only be readable by berthd and by the container that each
// file belongs to. They need mode 0700 because the data directory itself may be readable by every user on the host.
// That mode doesn't lock containers out, because runc mounts their files as root.
func makePrivateDirs(c config.Config) error {
	dirs := []string{
		filepath.Join(c.DataDir, "logs"),
		filepath.Join(c.DataDir, "notices"),
		c.NetworkDir(),
		volumesDir(c),
		c.NetworkRunDir(),
	}
	for _, dir := range dirs {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		if err := os.Chmod(dir, 0o700); err != nil { // #nosec G302 -- a directory
			return err
		}
	}
	return nil
}
