package containerd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	"k8s.io/utils/cpuset"

	"berth/runtime"
	"berth/runtime/containerd/cgroup"
)

// A container's CPU limit has two parts: a CPU time quota and, with Spec.OwnCores, a set of cores. Create stores the
// requested values in container labels, and Start applies them to the cgroup with limitCPU.

// cpuLabel is the container label that holds the CPU quota, in thousandths of a core. The quota isn't in the OCI spec,
// because runc would take seconds to create a container that's limited to a hundredth of a core. Start sets it before
// the container's first process runs.
const cpuLabel = "berth.dev/cpu-milli"

// coresLabel marks a container with Spec.OwnCores. The value is Spec.NUMANodes as JSON.
const coresLabel = "berth.dev/own-cores"

// onlineCores is the file in which the kernel lists the host's cores. glibc's sysconf reads it, and Python's
// os.cpu_count relies on sysconf. A container with Spec.OwnCores sees the file at coresPath there instead.
const onlineCores = "/sys/devices/system/cpu/online"

// limitCPU applies the container's cpuLabel and coresLabel to its cgroup. It returns runtime.ErrNotFound if the
// container has no cgroup, and therefore no process.
func (r *Runtime) limitCPU(record containers.Container) error {
	label := record.Labels[cpuLabel]
	if label == "" {
		return nil
	}

	milli, err := strconv.ParseInt(label, 10, 64)
	if err != nil || milli <= 0 {
		return fmt.Errorf("label %s must be a number of millicores (got %q)", cpuLabel, label)
	}

	r.cpuMu.Lock()
	defer r.cpuMu.Unlock()

	err = r.cgroups.LimitCPU(r.recordedCgroupPath(record), milli)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", runtime.ErrNotFound, err)
	}
	if err != nil {
		return err
	}
	return r.assignCores(record, milli)
}

// assignCores pins a container to enough cores for milli thousandths of a core, preferring its NUMA nodes. It does
// nothing unless the container has coresLabel. The caller must hold r.cpuMu.
func (r *Runtime) assignCores(record containers.Container, milli int64) error {
	label := record.Labels[coresLabel]
	if label == "" {
		return nil
	}

	var nodes []int
	if err := json.Unmarshal([]byte(label), &nodes); err != nil {
		return fmt.Errorf("label %s must be a list of NUMA nodes (got %q)", coresLabel, label)
	}

	preferred := cpuset.New()
	for _, node := range nodes {
		cpuList := fmt.Sprintf("/sys/devices/system/node/node%d/cpulist", node)
		cores, _ := cgroup.ReadCores(cpuList) // an unknown NUMA node has no cores
		preferred = preferred.Union(cores)
	}

	cores, err := r.cgroups.AssignCores(r.recordedCgroupPath(record), milli, offeredCores(), preferred)
	if err != nil {
		return err
	}
	return r.writeCores(record.ID, cores)
}

// offeredCores returns the cores that this node makes available to containers, which are those that berthd itself may
// run on. Cores that the operator has isolated with isolcpus are excluded.
func offeredCores() cpuset.CPUSet {
	var mask unix.CPUSet
	if err := unix.SchedGetaffinity(0, &mask); err != nil { // the host has more cores than the mask has bits
		online, _ := cgroup.ReadCores(onlineCores)
		return online
	}

	var cores []int
	for core := 0; len(cores) < mask.Count(); core++ {
		if mask.IsSet(core) {
			cores = append(cores, core)
		}
	}
	return cpuset.New(cores...)
}

// coresPath returns the host path of the file that lists a container's cores.
func (r *Runtime) coresPath(id string) string { return filepath.Join(r.cfg.coresDir(), id) }

// cgroupMountPoint is where a container sees its own cgroup.
const cgroupMountPoint = "/sys/fs/cgroup"

// cgroupInfoMounts returns the mounts that let processes discover their container's limits. The container has a cgroup
// namespace, so the root of the cgroup filesystem is its own cgroup.
func (r *Runtime) cgroupInfoMounts(spec runtime.Spec) []specs.Mount {
	mounts := []specs.Mount{{
		Source:      "cgroup",
		Destination: cgroupMountPoint,
		Type:        "cgroup",
		Options:     []string{"ro", "nosuid", "noexec", "nodev"},
	}}
	if spec.OwnCores {
		mounts = append(mounts, specs.Mount{
			Source:      r.coresPath(spec.ID),
			Destination: onlineCores,
			Type:        "bind",
			Options:     bindOptions(runtime.Mount{ReadOnly: true}),
		})
	}
	return mounts
}

// writeCores writes the list of cores to coresPath. It writes in place, because the container has the file mounted.
func (r *Runtime) writeCores(id string, cores cpuset.CPUSet) error {
	if err := os.MkdirAll(r.cfg.coresDir(), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(r.coresPath(id), []byte(cores.String()+"\n"), 0o600); err != nil {
		return err
	}
	return os.Chmod(r.coresPath(id), 0o644) // #nosec G302 -- for all users of the container, whatever the umask is
}
