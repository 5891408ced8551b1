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

// The CPU limit of a container has two parts: a quota of processor time and, with Spec.OwnCores, a set of cores. Create
// stores the wanted values as labels of the container, and Start applies the labels to the cgroup (limitCPU).

// cpuLabel is the container label with the processor time that the container may use, in thousandths of a
// core. The OCI spec has no such limit, because runc would need seconds to create a container that may
// use a hundredth of a core. Start sets the limit before the first process of the container runs.
const cpuLabel = "berth.dev/cpu-milli"

// coresLabel marks a container with Spec.OwnCores. The value is Spec.NUMANodes as JSON.
const coresLabel = "berth.dev/own-cores"

// onlineCores is the kernel's list of the host's cores. glibc reads the list for sysconf, which Python's os.cpu_count
// uses. In a container with Spec.OwnCores, the file at coresPath is mounted over the list.
const onlineCores = "/sys/devices/system/cpu/online"

// limitCPU applies the container's cpuLabel and coresLabel to its cgroup. The error is runtime.ErrNotFound if the
// container has no cgroup and therefore no process.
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

// assignCores chooses the cores of a container with coresLabel. The caller holds r.cpuMu.
func (r *Runtime) assignCores(record containers.Container, milli int64) error {
	label := record.Labels[coresLabel]
	if label == "" {
		return nil
	}

	var nodes []int
	if err := json.Unmarshal([]byte(label), &nodes); err != nil {
		return fmt.Errorf("label %s must be a list of NUMA nodes (got %q)", coresLabel, label)
	}

	near := cpuset.New()
	for _, node := range nodes {
		cores, _ := cgroup.ReadCores(fmt.Sprintf("/sys/devices/system/node/node%d/cpulist", node)) // an unknown node has no cores
		near = near.Union(cores)
	}

	cores, err := r.cgroups.AssignCores(r.recordedCgroupPath(record), milli, offeredCores(), near)
	if err != nil {
		return err
	}
	return r.writeCores(record.ID, cores)
}

// offeredCores returns the cores on which berthd may run. The node offers the number of these cores. Cores that the
// operator has isolated (isolcpus) aren't among them.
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

func (r *Runtime) coresPath(id string) string { return filepath.Join(r.cfg.coresDir(), id) }

// cgroupInfoMounts returns the mounts from which programs learn the limits of their container. The root of the cgroup file
// system is the container's own cgroup, because the container has a cgroup namespace.
func (r *Runtime) cgroupInfoMounts(spec runtime.Spec) []specs.Mount {
	kernelMount := func(kind string) specs.Mount {
		return specs.Mount{
			Source:      kind,
			Destination: "/sys/fs/cgroup",
			Type:        kind,
			Options:     []string{"ro", "nosuid", "noexec", "nodev"},
		}
	}

	var mounts []specs.Mount
	if !r.cgroups.Unified {
		// runc puts the controllers into a tmpfs, and makes the tmpfs read-only only if the spec has a tmpfs at this path.
		mounts = append(mounts, kernelMount("tmpfs"))
	}

	mounts = append(mounts, kernelMount("cgroup"))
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

// writeCores writes the file at coresPath in place, because the container has the file mounted.
func (r *Runtime) writeCores(id string, cores cpuset.CPUSet) error {
	if err := os.MkdirAll(r.cfg.coresDir(), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(r.coresPath(id), []byte(cores.String()+"\n"), 0o600); err != nil {
		return err
	}
	return os.Chmod(r.coresPath(id), 0o644) // #nosec G302 -- for all users of the container, whatever the umask is
}
