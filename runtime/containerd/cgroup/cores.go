package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"k8s.io/utils/cpuset"
)

// wholeCore is the load of a fully used core, in thousandths of a core.
const wholeCore = 1000

// claim is the processor time that a container may use on its cores, in thousandths of a core.
type claim struct {
	cores cpuset.CPUSet
	milli int64
}

// AssignCores restricts a cgroup to as many cores as milli thousandths of a core need, and returns the cores. The cores
// are a part of offered, and of near if possible. The kernel is the only record: a core is in use while another
// cgroup has the core, a limit of LimitCPU, and processes. So the caller must not start two containers at the same time.
// On a host without the controller cpuset, the result is offered.
func (c FS) AssignCores(path string, milli int64, offered, near cpuset.CPUSet) (cpuset.CPUSet, error) {
	all, err := c.cores(filepath.Dir(path))
	if both := all.Intersection(offered); !both.IsEmpty() { // else the operator keeps berthd away from the containers' cores
		all = both
	}
	if err == nil {
		siblings, host := c.otherClaims(path, all)
		chosen := chooseCores(milli, all, near, coreLoads(siblings), coreLoads(host))
		if err = writeExisting(c.file("cpuset", path, "cpuset.cpus"), chosen.String()); err == nil {
			return chosen, nil
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return offered, nil
	}
	return cpuset.New(), fmt.Errorf("assign cores to cgroup %s: %w", path, err)
}

// cores returns the cores on which the processes of a cgroup may run.
func (c FS) cores(path string) (cpuset.CPUSet, error) {
	name := "cpuset.effective_cpus"
	if c.Unified {
		name = "cpuset.cpus.effective"
	}
	return ReadCores(c.file("cpuset", path, name))
}

// ReadCores reads a file with a list of cores in the kernel's format, such as "0-3,8".
func ReadCores(file string) (cpuset.CPUSet, error) {
	text, err := os.ReadFile(file) // #nosec G304 -- a file of the kernel
	if err != nil {
		return cpuset.New(), err
	}
	return cpuset.Parse(strings.TrimSpace(string(text)))
}

// otherClaims returns the claims of the cgroups beside path, and of all cgroups of the host except path. A cgroup with
// all cores loads no core more than another, and is left out.
func (c FS) otherClaims(path string, all cpuset.CPUSet) (siblings, host []claim) {
	var visit func(group string)
	visit = func(group string) {
		cores, err := c.cores(group)
		if err != nil || group == path { // err: the cgroup was removed, or neither it nor its children have the controller
			return
		}
		if !cores.IsEmpty() && !all.IsSubsetOf(cores) {
			if processes, _ := os.ReadFile(c.file("cpuset", group, "cgroup.procs")); len(processes) > 0 {
				found := claim{cores, c.cpuLimit(group)}
				host = append(host, found)
				if filepath.Dir(group) == filepath.Dir(path) {
					siblings = append(siblings, found)
				}
			}
		}
		entries, _ := os.ReadDir(c.file("cpuset", group, ""))
		for _, entry := range entries {
			if entry.IsDir() {
				visit(filepath.Join(group, entry.Name()))
			}
		}
	}
	visit("/")
	return siblings, host
}

// coreLoads returns the load of each core in thousandths. A container with 2.5 cores has two whole cores, and half of
// the core that the most containers share.
func coreLoads(claims []claim) map[int]int64 {
	users, loads := map[int]int{}, map[int]int64{}
	for _, c := range claims {
		for _, core := range c.cores.List() {
			users[core]++
		}
	}
	for _, c := range claims {
		cores, left := c.cores.List(), c.milli
		slices.SortStableFunc(cores, func(a, b int) int { return users[a] - users[b] })
		for _, core := range cores {
			part := min(left, wholeCore)
			loads[core], left = loads[core]+part, left-part
		}
	}
	return loads
}

// chooseCores returns the cores for milli thousandths of a core. Cores on which the siblings leave enough time come first,
// among these the cores on which the whole host leaves enough time, and among these the near cores. A fraction goes to the
// fullest such core, so that whole cores stay free. The lowest numbers win a tie: Linux numbers one hardware thread of each
// physical core first.
func chooseCores(milli int64, all, near cpuset.CPUSet, siblingLoads, hostLoads map[int]int64) cpuset.CPUSet {
	var chosen []int
	for free := all.List(); milli > 0 && len(free) > 0; milli -= wholeCore {
		overload := func(load int64) int64 { return max(0, load+min(milli, wholeCore)-wholeCore) }
		distance := func(core int) int {
			if near.Contains(core) {
				return 0
			}
			return 1
		}
		best := slices.MinFunc(free, func(a, b int) int {
			return cmp.Or(
				cmp.Compare(overload(siblingLoads[a]), overload(siblingLoads[b])), cmp.Compare(overload(hostLoads[a]), overload(hostLoads[b])),
				distance(a)-distance(b), cmp.Compare(hostLoads[b], hostLoads[a]), a-b)
		})
		chosen, free = append(chosen, best), slices.DeleteFunc(free, func(core int) bool { return core == best })
	}
	return cpuset.New(chosen...)
}
