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
	"berth/runtime/containerd/filewrites"
)

// answerTimeout is a short timeout for containerd calls where the caller has a fallback if there's no response.
const answerTimeout = 2 * time.Second

// newCgroupPath returns the cgroup for a new container. For an existing container, use recordedCgroupPath, because the
// container may have been created under a different parent cgroup.
func (r *Runtime) newCgroupPath(id string) string { return path.Join(r.cfg.CgroupParent, id) }

// specCgroupPath returns the cgroup in a container's OCI spec. Callers may kill everything in that cgroup, so it
// returns "" unless the path is clean, absolute and ends with the container's ID. Any other cgroup could contain
// unrelated processes.
func specCgroupPath(spec []byte, id string) string {
	var s struct {
		Linux struct {
			CgroupsPath string `json:"cgroupsPath"`
		} `json:"linux"`
	}
	if err := json.Unmarshal(spec, &s); err != nil {
		return ""
	}

	name := s.Linux.CgroupsPath
	if !path.IsAbs(name) || path.Clean(name) != name || path.Base(name) != id {
		return ""
	}
	return name
}

// recordedCgroupPath returns the cgroup in a container's containerd record. As a side effect, it caches the paths of
// the container's cgroup and disk, for calls that have to work while containerd is down. It also calls watchCUDA.
func (r *Runtime) recordedCgroupPath(record containers.Container) string {
	name := specCgroupPath(record.Spec.GetValue(), record.ID)
	if name == "" { // Create crashed, or the container isn't ours
		name = r.newCgroupPath(record.ID)
	}
	r.cgroupPaths.Store(record.ID, name)
	r.disks.Store(record.ID, record.Labels[diskLabel])
	r.watchCUDA(record.ID, name, record.Labels)
	return name
}

// findCgroupPath returns a container's cgroup, and only asks containerd if the path isn't cached.
//
// If the container doesn't exist or containerd doesn't respond, it falls back to the path that a new container with
// that ID would get. If containerd doesn't respond and the fallback cgroup doesn't exist, it returns
// runtime.ErrUnavailable.
func (r *Runtime) findCgroupPath(ctx context.Context, id string) (string, error) {
	if !validID.MatchString(id) { // the ID becomes part of a path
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

	return "", message.Errorf(
		"containerd at %s isn't responding, and container %s has no cgroup %s (it may have exited): %w: %w",
		r.cfg.Address, id, name, runtime.ErrUnavailable, err,
	).Advise("Check that containerd is running")
}

// Freeze implements runtime.Runtime. It doesn't need containerd if this Runtime has created or seen the container.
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

// UnwrittenBytes returns how much of all containers' page cache is dirty or under writeback.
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

// AwaitFileWrite implements runtime.Runtime.
func (r *Runtime) AwaitFileWrite(ctx context.Context, id string) error {
	path, err := r.findCgroupPath(ctx, id)
	if err != nil {
		return fmt.Errorf("watch the files of container %s: %w", id, err)
	}
	if err := filewrites.Await(ctx, r.cgroups.Processes(path)); err != nil {
		return fmt.Errorf("watch the files of container %s: %w", id, err)
	}
	return nil
}
