package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"berth/agent/containerspec"
	"berth/agent/hostcheck"
	"berth/internal/words"
	"berth/model"
	"berth/runtime"
)

// Every run writes to a disk of its own. That's either the volume of the instance that the run belongs to, which
// outlives the run, or a temporary disk, which is deleted afterward. This file mounts that disk before the run starts.

// errNoImageUser reports that the user that the image runs as couldn't be determined. It's needed because that user
// must own the volume's results directory.
var errNoImageUser = errors.New("can't determine the image's user")

// errVolumeLost reports that a volume is missing, even though the cluster has recorded it as being on this node.
var errVolumeLost = errors.New("disk file is missing")

// reportVolumeIncoming reports that the run is waiting for its volume to arrive from another node.
func (r *runner) reportVolumeIncoming(in input) {
	r.reportDelay(in, model.ReasonVolumeIncoming, "moving the volume to node "+r.agent.cfg.Facts.Name)
}

// mountDisk mounts the run's volume, creating it if it's new. A run without a volume gets a temporary disk instead, so
// that no run writes to the host's filesystem.
func (p *preparer) mountDisk(ctx context.Context, image string, resources *containerspec.Resources) *failure {
	err := p.tryMount(ctx, image, resources)
	if err == nil {
		p.agent.cfg.Crash(crashAfterMount)
		return nil
	}

	id := containerspec.VolumeID(p.assignment)
	disk := p.diskSpec()
	diskLabel := "the volume"
	if id == "" {
		diskLabel = "a temporary volume"
	}

	node := p.agent.cfg.Facts.Name
	f := &failure{
		err:     err,
		reason:  hostcheck.ReasonVolumeFailed,
		message: fmt.Sprintf("can't mount %s on node %s", diskLabel, node),
	}

	switch {
	case errors.Is(err, errNoImageUser):
		f.permanent = errors.Is(err, runtime.ErrInvalid)
		f.reason = reasonImageInvalid
		f.message = "can't use image " + p.assignment.Spec.Image
	case errors.Is(err, errVolumeLost):
		// Tell the cluster that the volume is gone. Also delete the packed copy of the job results that were on it,
		// which is stored separately and must not outlive the volume.
		f.err = errors.Join(err, p.agent.packs.Delete(id))
		p.agent.reports.Add(model.Report{Volumes: []model.VolumeReport{{ID: id, Deleted: true}}})
		f.permanent = true
		f.reason = model.ReasonVolumeLost
		f.message = fmt.Sprintf(
			"volume on node %s was lost, and won't be replaced with an empty one automatically", node)
	case errors.Is(err, runtime.ErrNoSpace):
		f.reason = reasonNoSpace
		f.message = fmt.Sprintf(
			"not enough disk space on node %s for %s (%s)", node, diskLabel, words.Size(disk.SizeMiB))
		f.advice = "To see what fills the disk: `berth df " + node + "`"
	case errors.Is(err, runtime.ErrCorrupt):
		f.permanent = true
		f.reason = reasonVolumeCorrupt
		f.message = fmt.Sprintf("volume %s on node %s is corrupted and was left as is for an admin to repair", id, node)
	case errors.Is(err, runtime.ErrInvalid):
		f.permanent = true
	}
	return f
}

// diskSpec describes the run's volume, or its temporary disk.
func (p *preparer) diskSpec() runtime.VolumeSpec {
	return runtime.VolumeSpec{
		ID:      containerspec.DiskID(p.run, containerspec.VolumeID(p.assignment)),
		SizeMiB: containerspec.DiskMiB(p.assignment),
	}
}

// tryMount does the work of mountDisk, and fills in resources.Disk and resources.Results.
func (p *preparer) tryMount(ctx context.Context, image string, resources *containerspec.Resources) error {
	a := p.assignment
	volumes := p.agent.cfg.Volumes
	temporary := containerspec.VolumeID(a) == ""
	if temporary {
		dir, err := volumes.Mount(ctx, p.diskSpec())
		resources.Disk = dir
		return err
	}

	// If the cluster has recorded the volume as created (OnDisk), check that it still exists. Otherwise Mount would
	// create an empty one, and hide the loss of the user's data.
	if a.Volume.OnDisk {
		_, err := volumes.Inspect(ctx, a.Volume.ID)
		if errors.Is(err, runtime.ErrNotFound) {
			return errVolumeLost
		}
		if err != nil {
			return err
		}
	}

	user, err := p.agent.cfg.Runtime.ImageUser(ctx, image, a.Spec.ImageDigest)
	if err != nil {
		return fmt.Errorf("%w: %w", errNoImageUser, err)
	}

	dir, err := volumes.Mount(ctx, p.diskSpec())
	if err != nil {
		return err
	}

	p.agent.reportNewVolume(a)
	if err := saveVolumeLabel(p.agent.cfg.Dir, a); err != nil {
		p.agent.warn("failed to save volume owner", err, "volume", a.Volume.ID)
	}

	p.releaseOutputs(ctx, dir)

	resources.Disk = dir
	results, err := makeUserDir(resultsDir(dir), user)
	if err != nil {
		// Start the run anyway, so that its user can free up space or remove a file that's in the way.
		p.agent.warn("failed to create results directory", err, "run", p.run, "volume", a.Volume.ID)
	}

	resources.Results = results
	return nil
}

// reportNewVolume tells the cluster that a run's volume now exists, unless it already knows.
func (a *Agent) reportNewVolume(assignment *model.Assignment) {
	if id := containerspec.VolumeID(assignment); id != "" && !assignment.Volume.OnDisk {
		a.reports.Add(model.Report{Volumes: []model.VolumeReport{{ID: id, OnDisk: true}}})
	}
}

// makeUserDir creates a directory at the top of a disk, unless an earlier run already has, and makes user its owner.
// Containers can't replace the directory, because they can't see its parent.
func makeUserDir(dir string, user runtime.User) (string, error) {
	err := os.Mkdir(dir, 0o700)
	if err == nil {
		err = os.Chmod(dir, 0o755) // #nosec G302 -- for all users of the container, whatever the umask is
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}

	if info, err := os.Lstat(dir); err != nil || !info.IsDir() {
		return "", errors.Join(fmt.Errorf("%s isn't a directory", dir), err)
	}
	return dir, os.Lchown(dir, int(user.UID), int(user.GID))
}
