package agent

import (
	"context"
	"errors"
	"io"
	"slices"

	"berth/agent/filecontainer"
	"berth/model"
	"berth/model/listing"
	"berth/runtime"
	"berth/runtime/resultfiles"
)

// This file lets users copy and list an instance's files, and save them as an image. For a running instance, that goes
// through the run's container. For a stopped one, the agent starts a file container, a short-lived helper that mounts
// the instance's disk. Each operation is wrapped in a.files.Use, which cancels it if the file container is stopped.

// These errors tell users why a file container was stopped or couldn't be opened.
var (
	errInstanceStarting = model.Errorf(model.CodeConflict,
		"copy interrupted: the instance is starting").Advise("Try again once it's running")
	errDiskDeleted = model.Errorf(model.CodeConflict,
		"copy interrupted: the volume is being deleted")
	errDiskGone = model.Errorf(model.CodeConflict,
		"volume just moved to another node or is being deleted").Advise("Try again")
	errHostDiskFull = model.Errorf(model.CodeUnavailable,
		"node's disk is full").Advise("Try again once space has been freed. To see what fills the disk: `berth df`")
)

func (a *Agent) newFileContainers() *filecontainer.Server {
	return filecontainer.New(filecontainer.Config{
		Node:        a.cfg.Facts.Name,
		Runtime:     a.cfg.Runtime,
		Volumes:     a.cfg.Volumes,
		Locks:       a.locks,
		Log:         a.cfg.Log,
		Image:       a.images.FindForDisk,
		Code:        a.code,
		Packs:       a.packs,
		CheckVolume: a.checkVolumeCanOpen,
		Mounted:     a.linkPendingOutputs,
		ClusterID: func() string {
			a.mu.Lock()
			defer a.mu.Unlock()
			return a.view.clusterID
		},
		Released: func(ctx context.Context, volume string) {
			a.reportIdleVolume(ctx, volume)
			a.unlock(filecontainer.ID(volume))
		},
	})
}

// OpenDisk implements model.NodeService. It opens a stopped instance's disk, and returns an ID that the methods below
// accept in place of a run ID.
func (a *Agent) OpenDisk(ctx context.Context, disk model.StoredDisk) (id string, err error) {
	if err := (nodeRuns{a}).WaitUntilSynced(ctx); err != nil {
		return "", err
	}
	return a.files.Open(ctx, disk)
}

// checkVolumeCanOpen returns an error if a file container must not mount the volume right now.
func (a *Agent) checkVolumeCanOpen(volume string) error {
	if a.disk.IsFull() {
		return errHostDiskFull
	}
	if err := a.transfers.CheckNotMoving(volume); err != nil {
		return err
	}

	// Refuse a volume that's about to be deleted. The volume may have just moved to another node without the caller
	// knowing, and any changes to the old copy here would be lost.
	deletions, _ := a.deletionInstructions()
	if slices.Contains(deletions.Volumes, volume) {
		return errDiskGone
	}
	return nil
}

// CopyFrom implements model.NodeService. It reads a finished job's results directly if it can, and otherwise goes
// through a container.
func (a *Agent) CopyFrom(ctx context.Context, run, path string, w io.Writer) error {
	if model.MeansResults(path) {
		return a.copyResults(ctx, run, path == model.AllResults, w)
	}

	err := a.files.ReadResults(ctx, run, path, func(ctx context.Context, results *resultfiles.Tree) error {
		return results.WriteArchive(ctx, w, path)
	})
	if !errors.Is(err, resultfiles.ErrNeedsContainer) {
		return err
	}

	return a.files.Use(ctx, run, func(ctx context.Context) error {
		return a.Server.CopyFrom(ctx, run, path, w)
	})
}

// copyResults is CopyFrom for all of a job's results.
func (a *Agent) copyResults(ctx context.Context, run string, withCollected bool, w io.Writer) error {
	err := a.files.ReadResults(ctx, run, runtime.ResultsPath, func(ctx context.Context, results *resultfiles.Tree) error {
		return results.WriteResults(ctx, w, withCollected)
	})
	if !errors.Is(err, resultfiles.ErrNeedsContainer) {
		return err
	}

	return a.files.Use(ctx, run, func(ctx context.Context) error {
		return a.copyResultsFromContainer(ctx, run, withCollected, w)
	})
}

// ListFiles implements model.NodeService. Like CopyFrom, it only uses a container if it has to.
func (a *Agent) ListFiles(ctx context.Context, run, path string) (files *listing.Listing, err error) {
	err = a.files.ReadResults(ctx, run, path, func(_ context.Context, results *resultfiles.Tree) error {
		files, err = results.List(path)
		return err
	})
	if !errors.Is(err, resultfiles.ErrNeedsContainer) {
		return files, err
	}

	err = a.files.Use(ctx, run, func(ctx context.Context) error {
		files, err = a.Server.ListFiles(ctx, run, path)
		return err
	})
	return files, err
}

// CopyTo implements model.NodeService.
func (a *Agent) CopyTo(ctx context.Context, run, dir string, r io.Reader) (notice string, err error) {
	err = a.files.Use(ctx, run, func(ctx context.Context) error {
		if err := a.files.ReserveSpace(run); err != nil {
			return err
		}
		notice, err = a.Server.CopyTo(ctx, run, dir, r)
		return err
	})
	return notice, err
}

// SaveImage implements model.NodeService. Saving from a file container fails if the instance starts, or if its volume
// is moved or deleted, because each of those stops the container.
func (a *Agent) SaveImage(ctx context.Context, instruction model.SaveInstruction) (saved model.SavedImage, err error) {
	err = a.files.Use(ctx, instruction.Container, func(ctx context.Context) error {
		if err := (nodeRuns{a}).CheckRunning(ctx, instruction.Container); err != nil {
			return err
		}
		saved, err = a.SaveContainer(ctx, instruction)
		return err
	})
	if errors.Is(err, errInstanceStarting) || errors.Is(err, errDiskDeleted) {
		err = model.Errorf(model.CodeConflict,
			"image wasn't saved: the instance was started or deleted during the save")
	}
	return saved, err
}
