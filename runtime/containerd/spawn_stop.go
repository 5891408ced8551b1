package containerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/containerd/containerd/v2/pkg/namespaces"
	"golang.org/x/sys/unix"

	"berth/runtime/containerd/cgroup"
	"berth/runtime/containerd/connection"
)

// For each container, containerd has a shim, a process that outlives containerd, and a bundle, a directory with the OCI spec.
// Clear finds both without containerd, which may be dead.

// Stop ends the containerd that Spawn has started in a directory. The containers continue. A
// missing containerd is not an error.
func Stop(ctx context.Context, dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if pid := findContainerd(dir); pid > 0 {
		if err := endProcess(ctx, pid, unix.SIGTERM); err != nil {
			return fmt.Errorf("stop containerd in %s: %w", dir, err)
		}
	}
	return nil
}

// runcStateDir is the directory in which runc stores the state of containers. All containerds of
// the host share this directory.
const runcStateDir = "/run/containerd/runc"

// Clear ends the containerd of a directory and all its containers, and removes their shims, mounts
// and cgroups. Afterwards the directory can be deleted. The parent cgroup is only removed if it is
// empty, because it may have containers of another containerd.
func Clear(ctx context.Context, dir, cgroupParent string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}

	cgroups := recordedCgroups(ctx, dir)
	if err := Stop(ctx, dir); err != nil {
		return err
	}

	bundles, err := filepath.Glob(bundlePath(dir, "*", "*"))
	if err != nil {
		return err
	}

	for _, bundle := range bundles {
		if cgroups[bundle] == "" { // containerd doesn't answer
			cgroups[bundle] = bundleCgroup(bundle)
		}
	}

	for _, pid := range findProcesses("-address", filepath.Join(dir, socketName)) {
		if err := endProcess(ctx, pid, unix.SIGKILL); err != nil {
			return fmt.Errorf("stop containerd shims in %s: %w", dir, err)
		}
	}

	for bundle, path := range cgroups {
		if err := clearContainer(ctx, bundle, path); err != nil {
			return err
		}
	}

	cgroup.Host().RemoveEmpty(cgroupParent)
	isOwn := func(_, owner string) bool {
		return strings.HasPrefix(owner, idOwner(filepath.Join(dir, socketName), ""))
	}

	if err := errors.Join(unmountBelow(dir), unmountBelow(stateDir(dir)), removeIDClaims(idClaimDir, isOwn)); err != nil {
		return err
	}
	return os.RemoveAll(stateDir(dir))
}

// bundlePath returns the directory in which the containerd of a directory stores the OCI spec of a container.
func bundlePath(dir, namespace, id string) string {
	return filepath.Join(stateDir(dir), "io.containerd.runtime.v2.task", namespace, id)
}

// recordedCgroups returns the cgroups of all containers in the records of a containerd, by bundle. If berthd is killed
// during a start, containerd ends runc and deletes the bundle, but the cgroup stays. Without an answer of containerd,
// the result is incomplete.
func recordedCgroups(ctx context.Context, dir string) map[string]string {
	cgroups := map[string]string{}
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()

	c, err := connection.Open(filepath.Join(dir, socketName))
	if err != nil {
		return cgroups
	}
	defer c.Close()

	names, _ := c.NamespaceService().List(ctx)
	for _, namespace := range names {
		records, _ := c.ContainerService().List(namespaces.WithNamespace(ctx, namespace))
		for _, record := range records {
			cgroups[bundlePath(dir, namespace, record.ID)] = specCgroupPath(record.Spec.GetValue(), record.ID)
		}
	}
	return cgroups
}

// bundleCgroup returns the cgroup in the OCI spec of a bundle, or "". Without a spec, runc has created nothing.
func bundleCgroup(bundle string) string {
	spec, _ := os.ReadFile(filepath.Join(bundle, "config.json"))
	return specCgroupPath(spec, filepath.Base(bundle))
}

// clearContainer ends the container of a bundle and removes its cgroup and the state of runc.
func clearContainer(ctx context.Context, bundle, path string) error {
	for _, pid := range findProcesses("--bundle", bundle) { // a runc that creates the container would create the cgroup again
		if err := endProcess(ctx, pid, unix.SIGKILL); err != nil {
			return err
		}
	}

	if path != "" {
		if err := cgroup.Host().Kill(ctx, path); err != nil {
			return err
		}
		if err := cgroup.Host().Remove(path); err != nil {
			return err
		}
		cgroup.Host().RemoveEmpty(filepath.Dir(path))
	}
	return os.RemoveAll(filepath.Join(runcStateDir, filepath.Base(filepath.Dir(bundle)), filepath.Base(bundle)))
}
