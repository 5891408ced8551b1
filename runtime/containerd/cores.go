package containerd

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"
	"k8s.io/utils/cpuset"

	"berth/runtime"
	"berth/runtime/containerd/cgroup"
)

// coresLabel marks a container with Spec.OwnCores. The value is Spec.NUMANodes as JSON.
const coresLabel = "berth.dev/own-cores"

// onlineCores is the kernel's list of the host's cores. glibc reads the list for sysconf, which Python's os.cpu_count
// uses. In a container with Spec.OwnCores, the file at coresPath is mounted over the list.
const onlineCores = "/sys/devices/system/cpu/online"

func (c Config) coresDir() string { return filepath.Join(c.RunDir, "cores") }

func (r *Runtime) coresPath(id string) string { return filepath.Join(r.cfg.coresDir(), id) }

// limitMounts returns the mounts from which programs learn the limits of their container. The root of the cgroup file
// system is the container's own cgroup, because the container has a cgroup namespace.
func (r *Runtime) limitMounts(spec runtime.Spec) []specs.Mount {
	kernelMount := func(kind string) specs.Mount {
		return specs.Mount{Source: kind, Destination: "/sys/fs/cgroup", Type: kind, Options: []string{"ro", "nosuid", "noexec", "nodev"}}
	}
	var mounts []specs.Mount
	if !r.cgroups.Unified {
		// runc puts the controllers into a tmpfs, and makes the tmpfs read-only only if the spec has a tmpfs at this path.
		mounts = append(mounts, kernelMount("tmpfs"))
	}
	mounts = append(mounts, kernelMount("cgroup"))
	if spec.OwnCores {
		mounts = append(mounts, specs.Mount{
			Source: r.coresPath(spec.ID), Destination: onlineCores, Type: "bind", Options: bindOptions(runtime.Mount{ReadOnly: true}),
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

// assignCores chooses the cores of a container with coresLabel. The caller holds r.cpuMu.
func (r *Runtime) assignCores(record containers.Container, milli int64) error {
	label := record.Labels[coresLabel]
	if label == "" {
		return nil
	}
	var nodes []int
	if err := json.Unmarshal([]byte(label), &nodes); err != nil {
		return fmt.Errorf("the label %s is %q, not a list of NUMA nodes", coresLabel, label)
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
