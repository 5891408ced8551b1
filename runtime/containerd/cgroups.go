package containerd

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"time"

	"github.com/containerd/containerd/v2/core/containers"

	"berth/internal/message"
	"berth/runtime"
	"berth/runtime/containerd/connection"
)

// answerTimeout limits calls to containerd if the caller can continue without an answer.
const answerTimeout = 2 * time.Second

// newCgroupPath returns the cgroup of a container that is created now. An existing container may
// have another parent cgroup: see recordedCgroupPath.
func (r *Runtime) newCgroupPath(id string) string { return path.Join(r.cfg.CgroupParent, id) }

// specCgroupPath returns the cgroup in the OCI spec of a container. All processes in this cgroup may be killed.
// Therefore the result is empty unless the path is clean, absolute and ends with the container's id: another cgroup may
// have other processes.
func specCgroupPath(spec []byte, id string) string {
	var s struct {
		Linux struct {
			CgroupsPath string `json:"cgroupsPath"`
		} `json:"linux"`
	}

	if json.Unmarshal(spec, &s) != nil {
		return ""
	}

	name := s.Linux.CgroupsPath
	if !path.IsAbs(name) || path.Clean(name) != name || path.Base(name) != id {
		return ""
	}
	return name
}

// recordedCgroupPath returns the cgroup of an existing container. recordedCgroupPath caches the paths of the cgroup and
// of the disk, for calls without containerd.
func (r *Runtime) recordedCgroupPath(record containers.Container) string {
	name := specCgroupPath(record.Spec.GetValue(), record.ID)
	if name == "" { // a crash during Create, or a container of another program
		name = r.newCgroupPath(record.ID)
	}
	r.cgroupPaths.Store(record.ID, name)
	r.disks.Store(record.ID, record.Labels[diskLabel])
	return name
}

// findCgroupPath returns the cgroup of a container. containerd is only asked if this Runtime hasn't
// seen the container. If the container doesn't exist or containerd doesn't answer, the result is
// the path of a new container with the same id. If containerd doesn't answer and this cgroup
// doesn't exist either, the error is runtime.ErrUnavailable.
func (r *Runtime) findCgroupPath(ctx context.Context, id string) (string, error) {
	if !validID.MatchString(id) { // the id becomes a part of a path
		return "", fmt.Errorf("%w: container ID %q", runtime.ErrInvalid, id)
	}
	if name, ok := r.cgroupPaths.Load(id); ok {
		return name.(string), nil
	}

	bounded, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	record, err := r.client.ContainerService().Get(bounded, id)
	if err == nil {
		return r.recordedCgroupPath(record), nil
	}

	name := r.newCgroupPath(id)
	if connection.IsNotFound(err) || len(r.cgroups.Dirs(name)) > 0 {
		return name, nil
	}

	return "", message.Errorf("containerd at %s isn't responding, and container %s has no cgroup %s (it may have exited): %w: %w",
		r.cfg.Address, id, name, runtime.ErrUnavailable, err).Advise("Check that containerd is running")
}

// Freeze implements runtime.Runtime. Freeze doesn't need containerd if this Runtime has created or
// seen the container.
func (r *Runtime) Freeze(ctx context.Context, id string, frozen bool) error {
	path, err := r.findCgroupPath(ctx, id)
	if err == nil {
		err = r.cgroups.Freeze(path, frozen)
	}
	if err != nil {
		return fmt.Errorf("freeze or thaw container %s: %w", id, err)
	}
	return nil
}

// UnwrittenBytes returns the size of the page cache of all containers that is dirty or under writeback.
func (r *Runtime) UnwrittenBytes() (int64, error) {
	return r.cgroups.UnwrittenBytes(r.cfg.CgroupParent)
}

// Usage implements runtime.Runtime.
func (r *Runtime) Usage(ctx context.Context, id string) (runtime.Usage, error) {
	path, err := r.findCgroupPath(ctx, id)
	if err != nil {
		return runtime.Usage{}, fmt.Errorf("read usage for container %s: %w", id, err)
	}
	return r.cgroups.Usage(path), nil
}
