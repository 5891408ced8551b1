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

// claim describes a cgroup that's pinned to some cores: which cores, and how much CPU time it can use on them in total.
type claim struct {
	cores cpuset.CPUSet
	milli int64 // in thousandths of a core
}

// AssignCores pins the cgroup at path to enough cores to supply milli thousandths of a core, and returns those cores.
// They're chosen from offered, with a preference for the cores in near, such as those of a particular NUMA node. On a
// host without the cpuset controller, AssignCores pins nothing and returns offered.
//
// Assignments are stored only in the kernel. A core counts as in use while it's in the cpuset of another cgroup that
// has processes and a limit from LimitCPU. Calls to AssignCores therefore must not overlap.
func (c FS) AssignCores(path string, milli int64, offered, near cpuset.CPUSet) (cpuset.CPUSet, error) {
	chosen, err := c.assignCores(path, milli, offered, near)
	if errors.Is(err, fs.ErrNotExist) { // no cpuset controller
		return offered, nil
	}
	if err != nil {
		return cpuset.New(), fmt.Errorf("assign CPUs to cgroup %s: %w", path, err)
	}
	return chosen, nil
}

// assignCores is like AssignCores, but fails with fs.ErrNotExist on a host without the cpuset controller.
func (c FS) assignCores(path string, milli int64, offered, near cpuset.CPUSet) (cpuset.CPUSet, error) {
	candidates, err := c.cores(filepath.Dir(path))
	if err != nil {
		return cpuset.New(), err
	}

	// Narrow the parent cgroup's cores to the offered ones, which are those that berthd itself runs on. If the two sets
	// don't overlap, the operator has put berthd and the containers on different cores, so keep the parent's.
	if overlap := candidates.Intersection(offered); !overlap.IsEmpty() {
		candidates = overlap
	}

	siblingClaims, hostClaims := c.otherClaims(path, candidates)
	chosen := chooseCores(milli, candidates, near, coreLoads(siblingClaims), coreLoads(hostClaims))
	return chosen, writeExisting(c.file("cpuset", path, "cpuset.cpus"), chosen.String())
}

// cores returns the cores that a cgroup's processes may run on.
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

// otherClaims returns the claims of path's sibling cgroups, and those of every cgroup on the host except path. It
// skips cgroups that can run on all of the candidate cores, because they load each core equally.
func (c FS) otherClaims(path string, candidates cpuset.CPUSet) (siblings, host []claim) {
	var visit func(group string)
	visit = func(group string) {
		cores, err := c.cores(group)
		if err != nil {
			return // the cgroup was removed, or the controller isn't enabled for it and its children
		}
		if group == path {
			return
		}

		pinned := !cores.IsEmpty() && !candidates.IsSubsetOf(cores)
		if pinned {
			processes, _ := os.ReadFile(c.file("cpuset", group, "cgroup.procs")) // a removed cgroup has none
			if len(processes) > 0 {
				found := claim{cores: cores, milli: c.cpuLimit(group)}
				host = append(host, found)
				if filepath.Dir(group) == filepath.Dir(path) {
					siblings = append(siblings, found)
				}
			}
		}

		entries, _ := os.ReadDir(c.file("cpuset", group, "")) // a removed cgroup has no children
		for _, entry := range entries {
			if entry.IsDir() {
				visit(filepath.Join(group, entry.Name()))
			}
		}
	}

	visit("/")
	return siblings, host
}

// coreLoads estimates the load that the claims put on each core, in thousandths of a core. A claim fills its least
// contended cores first. For example, a claim for 2.5 cores that's pinned to three cores fills two of them, and the
// remaining half goes to the core that appears in the most claims.
func coreLoads(claims []claim) map[int]int64 {
	claimCount := map[int]int{} // by core
	for _, c := range claims {
		for _, core := range c.cores.List() {
			claimCount[core]++
		}
	}

	loads := map[int]int64{}
	for _, c := range claims {
		cores := c.cores.List()
		left := c.milli
		slices.SortStableFunc(cores, func(a, b int) int { return claimCount[a] - claimCount[b] })
		for _, core := range cores {
			part := min(left, wholeCore)
			loads[core] += part
			left -= part
		}
	}
	return loads
}

// chooseCores picks enough of the candidates to supply milli thousandths of a core, one core at a time. A core's
// overload is how far the added work would push it past its capacity. In order of importance, chooseCores prefers:
//  1. the least overload, counting only the sibling cgroups;
//  2. the least overload, counting every cgroup on the host;
//  3. a core in near;
//  4. the highest load, so that fractions share a core and whole cores stay free;
//  5. the lowest number, because Linux numbers one hardware thread of each physical core first.
func chooseCores(milli int64, candidates, near cpuset.CPUSet, siblingLoads, hostLoads map[int]int64) cpuset.CPUSet {
	distance := func(core int) int {
		if near.Contains(core) {
			return 0
		}
		return 1
	}

	var chosen []int
	remaining := candidates.List()
	for milli > 0 && len(remaining) > 0 {
		share := min(milli, wholeCore) // the load that the next core has to carry
		overload := func(load int64) int64 { return max(0, load+share-wholeCore) }

		best := slices.MinFunc(remaining, func(a, b int) int {
			return cmp.Or(
				cmp.Compare(overload(siblingLoads[a]), overload(siblingLoads[b])),
				cmp.Compare(overload(hostLoads[a]), overload(hostLoads[b])),
				cmp.Compare(distance(a), distance(b)),
				cmp.Compare(hostLoads[b], hostLoads[a]),
				cmp.Compare(a, b),
			)
		})

		chosen = append(chosen, best)
		remaining = slices.DeleteFunc(remaining, func(core int) bool { return core == best })
		milli -= share
	}
	return cpuset.New(chosen...)
}
