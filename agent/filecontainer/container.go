package filecontainer

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"berth/agent/code"
	"berth/agent/containerspec"
	"berth/agent/locks"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
)

// This file sets up and tears down a file container, which gives users access to the disk (the volume) of a finished
// run. Server.serve calls mount, then start if a request needs a running container, and finally remove.

// mount locks and mounts c's volume. The caller must call remove later, even if mount fails. It returns API errors.
func (s *Server) mount(c *container) error {
	if err := s.lock(c); err != nil {
		return err
	}

	_, err := s.cfg.Volumes.Inspect(c.ctx, c.disk.Volume)
	if errors.Is(err, runtime.ErrNotFound) {
		return model.Errorf(model.CodeConflict, "volume %s (instance %s) is no longer on node %s",
			c.disk.Volume, c.disk.Name, s.cfg.Node)
	}
	if err != nil {
		return s.toAPIError(c, err)
	}

	// Don't reserve the volume's unused space, because the scheduler may have given it to other runs.
	c.dir, err = s.cfg.Volumes.Mount(c.ctx, runtime.VolumeSpec{
		ID:           c.disk.Volume,
		SizeMiB:      c.disk.SizeMiB,
		IsUnreserved: true,
	})
	if err != nil {
		return s.toAPIError(c, err)
	}

	s.cfg.Mounted(c.ctx, c.disk.Volume, c.dir)
	return nil
}

// start creates and starts the container on the mounted volume. It returns API errors.
func (s *Server) start(c *container) error {
	image, err := s.cfg.Image(c.ctx, &c.disk)
	if err != nil {
		return err
	}

	// If the job was submitted with uploaded files, the container needs those too. The nil keeps their original owner.
	resources := &containerspec.Resources{Disk: c.dir, Results: resultsDir(c.dir)}
	resources.Code, err = s.cfg.Code.Open(c.ctx, code.Disk{ID: c.disk.Volume, Dir: c.dir}, nil)
	if errors.Is(err, code.ErrUnshareable) {
		// Continue without the upload, so that the user can still get to the files that the job wrote.
		s.cfg.Log.Warn("volume's uploaded files are corrupted; opening it without them",
			"volume", c.disk.Volume, "error", err)
	} else if err != nil {
		return s.toAPIError(c, err)
	}

	spec := containerspec.New(s.cfg.ClusterID(), image.Reference, "", c.assignment(image.Digest), resources)
	spec.Root = runtime.RootInspect // never move or delete the run's changes to the root filesystem
	if _, err := s.cfg.Runtime.Create(c.ctx, spec); err != nil {
		return s.toAPIError(c, err)
	}

	_, err = s.cfg.Runtime.Start(c.ctx, c.id)
	return s.toAPIError(c, err)
}

// ReserveSpace reserves space on the node's disk for a file container's volume to grow to its full size, which mount
// doesn't do. Call it before each write to the volume. It does nothing if id isn't a file container.
func (s *Server) ReserveSpace(id string) error {
	s.mu.Lock()
	c := s.containers[id]
	s.mu.Unlock()

	if c == nil {
		return nil
	}

	<-c.mounted
	c.mountMu.Lock()
	defer c.mountMu.Unlock()

	if c.ctx.Err() != nil {
		return errClosed
	}

	// The volume is already mounted. Mounting it again without IsUnreserved is what reserves the space.
	_, err := s.cfg.Volumes.Mount(c.ctx, runtime.VolumeSpec{ID: c.disk.Volume, SizeMiB: c.disk.SizeMiB})
	return s.toAPIError(c, err)
}

// lock locks c's volume, waiting up to lockTimeout for the last run to release it.
func (s *Server) lock(c *container) error {
	var holder string // who else has the lock, or "" once c has it
	locked := retry.Poll(c.ctx, lockInterval, lockTimeout, func() bool {
		holder = s.cfg.Locks.TryLock(c.id, locks.Volume(c.disk.Volume))
		return holder == ""
	})
	if !locked {
		return model.Errorf(model.CodeConflict, "volume for instance %s is in use by %s", c.disk.Name, holder).
			Advise("Try again later")
	}
	return nil
}

// assignment returns a stand-in for the assignment that normally describes a run to its node, because containerspec.New
// builds a spec from one. The container's main process just sleeps.
func (c *container) assignment(imageDigest string) *model.Assignment {
	return &model.Assignment{
		Run:       c.id,
		Instance:  c.disk.Instance,
		Workspace: c.disk.Workspace,
		Name:      c.disk.Name,
		Kind:      model.KindInteractive,
		Resources: model.Resources{CPUMilli: cpuMilli, MemoryMiB: memoryMiB},
		Spec: model.RunSpec{
			ImageDigest: imageDigest,
			VolumePath:  c.disk.VolumePath,
			Entrypoint:  []string{runtime.HelperPath, "pause"},
		},
		Volume: &model.AssignedVolume{ID: c.disk.Volume, SizeMiB: c.disk.SizeMiB, OnDisk: true},
	}
}

// resultsDir returns the $BERTH_RESULTS directory of the disk mounted at diskDir, or "" if there is none. A container
// can't swap the directory for something else, because its parent is owned by the host's root user.
func resultsDir(diskDir string) string {
	results := filepath.Join(diskDir, runtime.DiskResults)
	if info, err := os.Lstat(results); err != nil || !info.IsDir() {
		return ""
	}
	return results
}

// toAPIError converts a runtime or volume error to an API error.
func (s *Server) toAPIError(c *container, err error) error {
	switch {
	case err == nil, model.CodeOf(err) == model.CodeConflict:
		return err
	case errors.Is(err, runtime.ErrVolumeFull):
		return model.Errorf(model.CodeConflict, "can't open the files of %s: %v", c.disk.Name, runtime.ErrVolumeFull).
			Advise("Request more with `berth set %s --storage SIZE`, then start it", c.disk.Name)
	case errors.Is(err, runtime.ErrNoSpace), errors.Is(err, code.ErrNoRoom):
		return model.Errorf(model.CodeConflict,
			"not enough disk space on node %s to mount the volume for instance %s: %v", s.cfg.Node, c.disk.Name, err)
	case errors.Is(err, runtime.ErrCorrupt):
		return model.Errorf(model.CodeConflict,
			"volume for instance %s is corrupted and needs an admin to repair it: %v", c.disk.Name, err)
	case errors.Is(err, runtime.ErrUnavailable):
		return model.Errorf(model.CodeUnavailable, "container runtime on node %s isn't responding: %v", s.cfg.Node, err)
	}
	return model.Errorf(model.CodeInternal, "can't open the volume for instance %s on node %s: %v",
		c.disk.Name, s.cfg.Node, err)
}

// remove deletes the container, then unmounts and unlocks its volume. If a step fails, the volume stays locked and
// remove retries until berthd stops. The next berthd removes any containers that are left.
func (s *Server) remove(c *container) {
	c.mountMu.Lock()
	defer c.mountMu.Unlock()

	for {
		// TryLock succeeds if c already holds the lock.
		if other := s.cfg.Locks.TryLock(c.id, locks.Volume(c.disk.Volume)); other != "" {
			return // c never got the lock, so it never mounted anything
		}

		err := s.tryRemove(c)
		if err == nil {
			return
		}

		retry.Warn(s.cfg.Log, "failed to remove file access container; will retry", err, "container", c.id)
		time.Sleep(retryInterval)
	}
}

// tryRemove makes a single attempt at the steps of remove. An error means that the caller should try again.
func (s *Server) tryRemove(c *container) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), removeTimeout)
	defer cancel()

	var deleteErr error
	if c.needsStart.Load() { // otherwise the runtime's container was never created
		deleteErr = s.deleteContainer(ctx, c.id)
	}

	// During shutdown, stop here and leave the volume mounted. The call to Released below reports the volume's changes
	// to the cluster, and that report would be lost. After the restart, berthd finds the volume and sends the report.
	// It also removes the container if deleteErr isn't nil.
	if s.isStopping() {
		return nil
	}
	if deleteErr != nil {
		return deleteErr
	}

	if err := s.cfg.Volumes.Unmount(ctx, c.disk.Volume); err != nil {
		return err
	}
	s.cfg.Locks.Unlock(c.id)
	s.cfg.Released(ctx, c.disk.Volume)
	return nil
}

func (s *Server) isStopping() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ctx == nil || s.ctx.Err() != nil
}

// deleteContainer kills and deletes a container. It returns nil if the container doesn't exist.
func (s *Server) deleteContainer(ctx context.Context, id string) error {
	if _, err := s.cfg.Runtime.Inspect(ctx, id); errors.Is(err, runtime.ErrNotFound) {
		return nil
	}
	if err := s.cfg.Runtime.Kill(ctx, id); err != nil {
		return err
	}
	if _, err := s.cfg.Runtime.Wait(ctx, id); err != nil {
		return err
	}
	return s.cfg.Runtime.Delete(ctx, id)
}
