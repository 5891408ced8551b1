package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/cluster"
	"berth/daemon/config"
	"berth/daemon/datadir"
	"berth/internal/message"
	"berth/model"
	"berth/runtime/containerd"
)

// Operators move the data directory by changing data_dir, or by putting a symlink or another disk at its path. Package
// datadir notices that, and this file finishes the move: it shuts down whatever still uses the previous directory (the
// original), and copies the files that the new one lacks.

// locationFile records where the data directory is. It's on the root disk, so that it can be read even if the data
// directory's disk isn't mounted.
const locationFile = "/var/lib/berth.location"

// stopAndMove is what the operator runs to move a data directory that containers are still using.
const stopAndMove = "systemctl stop berthd.socket berthd && berthd clear && systemctl start berthd"

// isInstalled reports whether c has the directories of this machine's own berthd, as opposed to one that was started
// with other flags for a test or a demo.
func isInstalled(c config.Config) bool {
	noVariables := func(string) (string, bool) { return "", false }
	installed, err := config.Load(version, config.DefaultFile, false /* required */, noVariables, nil)
	return err == nil && c.DataDir == installed.DataDir && c.RunDir == installed.RunDir
}

// findMove describes how the data directory has moved since berthd last ran, or returns nil if it hasn't. The caller
// must close a result that isn't nil.
func findMove(c config.Config) (*datadir.Move, error) {
	if !isInstalled(c) {
		return nil, nil //nolint:nilnil // only the installed berthd has a location file
	}
	return datadir.Inspect(locationFile, c.DataDir)
}

// openDataDir locks the data directory. If the directory has moved, it first finishes the move. It returns an error
// rather than start without the node's data.
func openDataDir(ctx context.Context, c config.Config, log *slog.Logger) (closeDir func(), err error) {
	// Check for a move before locking. Locking creates the directory, which would be wrong if its disk isn't mounted.
	move, err := findMove(c)
	if err != nil {
		return nil, err
	}
	if move != nil {
		defer move.Close()
		if err := checkMove(move); err != nil {
			return nil, err
		}
	}

	unlock, err := lockDataDir(c.DataDir)
	if err != nil || !isInstalled(c) {
		return unlock, err
	}
	defer func() {
		if err != nil {
			unlock()
		}
	}()

	if move != nil {
		if err := finishMove(ctx, c, move, log); err != nil {
			return nil, fmt.Errorf("move data directory %s to %s: %w", move.From, move.To, err)
		}
	}

	// Record that this directory is now in use. A failure is normally just a warning, because berthd has to start on a
	// full disk. But it's fatal after a copy: the next start would copy the original again, over newer data.
	use, err := datadir.Begin(locationFile, c.DataDir)
	copied := move != nil && move.HasOriginal()
	if err != nil && copied {
		return nil, fmt.Errorf("record the new data directory: %w", err)
	}
	if err != nil {
		log.Warn("failed to record where the data directory is", "error", err)
	}

	return func() {
		if err := use.End(isUnused(c)); err != nil {
			log.Warn("failed to record that berthd has stopped", "error", err)
		}
		unlock()
	}, nil
}

// isUnused reports whether this is a single node that has never run anything.
func isUnused(c config.Config) bool {
	joinState, err := cluster.LoadJoinState(c.DataDir)
	acceptsOtherNodes := joinState.Address != ""
	if err != nil || !joinState.IsAlone() || acceptsOtherNodes {
		return false
	}

	// Any run leaves a volume or a log behind.
	for _, dir := range []string{filepath.Join(volumesDir(c), "images"), filepath.Join(c.DataDir, "logs")} {
		if files, _ := os.ReadDir(dir); len(files) > 0 { // a missing directory has no files
			return false
		}
	}
	return true
}

// checkMove returns an error if berthd can't finish a move on its own. It never stops users' work to do so.
func checkMove(move *datadir.Move) error {
	if move.Refusal != nil {
		return move.Refusal
	}
	if move.IsDaemonRunning() {
		return message.Errorf("the data directory has moved, but another berthd is still using %s", move.From).
			Advise("Stop that process first")
	}
	if hasContainers(move) {
		return message.Errorf("the data directory has moved, but containers are still using the old %s", move.From).
			Advise("To stop them as a reboot would, and finish the move: %s", stopAndMove)
	}
	return nil
}

// hasContainers reports whether containers may still be using the previous directory.
func hasContainers(move *datadir.Move) bool {
	volumes, err := move.Volumes()

	// A berthd that was killed leaves unused caches mounted. A container that uses a cache also has a volume.
	volumes = slices.DeleteFunc(volumes, func(path string) bool {
		return strings.HasSuffix(filepath.Dir(path), filepath.Join("volumes", cachesDir, "mounts"))
	})
	return err != nil || len(volumes) > 0 || containerd.HasContainers(containerd.OwnDir(move.From))
}

// finishMove stops using the previous directory, and copies whatever the new one lacks.
func finishMove(ctx context.Context, c config.Config, move *datadir.Move, log *slog.Logger) error {
	// A disk that was mounted over the previous directory also hides the unused caches that are mounted there.
	if err := move.Uncovered(func() error { return releasePrevious(ctx, c, move, log) }); err != nil {
		return err
	}

	if move.HasOriginal() {
		log.Info("the data directory has moved; copying its files, and keeping the old ones",
			"from", move.From, "to", move.To)
	}

	// A long copy would exceed systemd's start timeout, so keep extending that while the copy makes progress.
	var extended time.Time
	extendStartTimeout := func() {
		if time.Since(extended) > stopExtensionInterval {
			extended = time.Now()
			sdNotify(log, fmt.Sprint("EXTEND_TIMEOUT_USEC=", copyExtension.Microseconds()))
		}
	}
	return move.Copy(ctx, extendStartTimeout)
}

// copyExtension is how long systemd waits for berthd after a copy last made progress. It must be enough for the final
// sync and for the rest of the startup.
const copyExtension = 30 * time.Minute

// releasePrevious removes everything on the host that's tied to the previous directory, and kills its containers. It
// works even if that directory is gone.
func releasePrevious(ctx context.Context, c config.Config, move *datadir.Move, log *slog.Logger) error {
	previous := c
	previous.DataDir = move.From

	if err := containerd.Clear(ctx, containerd.OwnDir(move.From), c.Containerd.CgroupParent); err != nil {
		return err
	}
	// berth-containerd.service starts at boot for as long as this file exists.
	if err := move.RemoveFromOriginal(containerd.ConfigFile); err != nil {
		return err
	}
	if err := containerd.ClearRunDirs(c.RunDir); err != nil {
		return err
	}

	volumes, err := move.Volumes()
	if err != nil {
		return err
	}
	for _, path := range volumes {
		if err := unix.Unmount(path, unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("unmount %s: %w", path, err)
		}
	}

	// The bridge and the run directory are both marked with the data directory's path.
	return errors.Join(
		clearNetworks(ctx, previous, log),
		os.RemoveAll(assignmentsDir(c)),
		os.RemoveAll(filepath.Join(c.RunDir, dataDirFile)),
	)
}

// clearHostAfterMove is like clearHost, but also works if the data directory has moved since berthd last ran.
func clearHostAfterMove(ctx context.Context, c config.Config, log *slog.Logger) error {
	move, err := findMove(c)
	if err != nil || move == nil {
		return clearHost(ctx, c, log) // a damaged location file must not prevent the cleanup
	}
	defer move.Close()

	if move.IsDaemonRunning() {
		return fmt.Errorf("berthd must be stopped first: it's still using %s", move.From)
	}

	// Clean up after the previous directory, which a newly mounted disk may be hiding.
	err = move.Uncovered(func() error {
		// Use the previous directory if it's still there, so that its containerd can stop the containers in order.
		if move.HasOriginal() {
			previous := c
			previous.DataDir = move.From
			if err := clearHost(ctx, previous, log); err != nil {
				return err
			}
		}
		return releasePrevious(ctx, c, move, log)
	})
	if err != nil || move.HasOriginal() {
		return err
	}

	// The previous directory is gone, so clearHost hasn't run yet.
	return clearHost(ctx, c, log)
}

// checkDataLocation returns a check for "berth admin doctor" if the data directory isn't the one that berthd used last.
func checkDataLocation(c config.Config) []model.Check {
	const name = "data-dir"
	move, err := findMove(c)
	if err != nil {
		return []model.Check{failedCheck(name, err, message.Of(err).Advice)}
	}
	if move == nil {
		return nil
	}
	defer move.Close()

	check := model.Check{Name: name, Status: model.CheckWarn}
	switch {
	case move.Refusal != nil:
		check = failedCheck(name, move.Refusal, move.Fix)
	case hasContainers(move):
		check.Status = model.CheckFail
		check.Message = "the data directory has moved, but containers are still using the old " + move.From +
			" (the fix stops them as a reboot would)"
		check.Fix = stopAndMove
	default:
		check.Message = "the data directory has moved, and berthd will finish the move when it starts"
		check.Fix = "systemctl restart berthd"
	}
	return []model.Check{check}
}
