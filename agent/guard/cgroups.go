package guard

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// CgroupsOf returns a container's cgroup directories, given the PID of its first process. There's one for each
// hierarchy (v1 or v2) in which the container has its own cgroup. It fails if the process doesn't exist or has no
// cgroup of its own.
//
// The guard kills every process in these cgroups, so they must not be shared. If the container runtime doesn't support
// a controller, it leaves the container in the cgroup of its parent process, the runtime's shim. CgroupsOf therefore
// skips root cgroups, cgroups shared with the parent process, and cgroups outside the one that containerCgroupName
// identifies as the container's.
func CgroupsOf(pid int) ([]string, error) {
	stat, err := ReadStat(pid)
	if err != nil {
		return nil, err
	}

	own, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	if err != nil {
		return nil, fmt.Errorf("process %d: %w", pid, err)
	}

	// If the parent process isn't visible, no cgroup counts as shared.
	parent, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", stat.Parent))

	mounts, err := mountinfo.GetMounts(onlyCgroups)
	if err != nil {
		return nil, err
	}

	dirs := cgroupDirs(string(own), string(parent), mounts)
	dirs = slices.DeleteFunc(dirs, func(dir string) bool {
		_, err := os.Stat(dir)
		return err != nil
	})
	if len(dirs) == 0 {
		return nil, fmt.Errorf("process %d doesn't have its own cgroup", pid)
	}
	return dirs, nil
}

// onlyCgroups selects the mounts of cgroup hierarchies.
var onlyCgroups = mountinfo.FSTypeFilter("cgroup", "cgroup2")

// cgroupDirs returns the directories of a container's own cgroups. own and parent are the contents of
// /proc/PID/cgroup (see cgroups(7)) for the container's process and its parent, and mounts are the cgroup mounts.
func cgroupDirs(own, parent string, mounts []*mountinfo.Info) []string {
	// Locate each cgroup that the process doesn't share with its parent.
	parentLines := strings.Split(parent, "\n")
	var found []foundCgroup
	for line := range strings.SplitSeq(own, "\n") {
		// A line is ID:CONTROLLERS:PATH, such as 4:cpu,cpuacct:/berth/run1.
		parts := strings.SplitN(line, ":", 3)
		if len(parts) != 3 || slices.Contains(parentLines, line) {
			continue
		}

		controller, _, _ := strings.Cut(parts[1], ",") // empty for cgroup v2
		for _, m := range mounts {
			relPath := pathBelow(m, parts[2])
			if relPath != "" && hasController(m, controller) {
				found = append(found, foundCgroup{
					controller: controller,
					name:       relPath,
					dir:        filepath.Join(m.Mountpoint, relPath),
				})
				break
			}
		}
	}

	// Keep only the container's cgroup and the ones nested under it.
	name := containerCgroupName(found)
	var dirs []string
	for _, f := range found {
		inContainer := f.name == name || strings.HasPrefix(f.name, name+"/")
		if inContainer && !slices.Contains(dirs, f.dir) {
			dirs = append(dirs, f.dir)
		}
	}
	return dirs
}

// foundCgroup is a process's cgroup in one hierarchy.
type foundCgroup struct {
	controller string // one of the hierarchy's controllers, or empty for cgroup v2
	name       string // path relative to the mount point
	dir        string // absolute path
}

// commonControllers lists the controllers that every runtime supports, most reliable first. "" stands for cgroup v2.
var commonControllers = []string{"freezer", "pids", "memory", "devices", ""}

// containerCgroupName returns the name of the container's cgroup, or "" if it has none under commonControllers.
func containerCgroupName(found []foundCgroup) string {
	for _, controller := range commonControllers {
		for _, f := range found {
			if f.controller == controller {
				return f.name
			}
		}
	}
	return ""
}

// hasController reports whether m is the hierarchy for a controller. An empty controller stands for cgroup v2.
func hasController(m *mountinfo.Info, controller string) bool {
	if m.FSType == "cgroup2" {
		return controller == ""
	}
	return slices.Contains(strings.Split(m.VFSOptions, ","), controller)
}

// pathBelow returns a cgroup's path relative to a mount. It returns "" if the cgroup has been deleted, is outside the
// mount, or is the mount's root, which never belongs to a single container.
func pathBelow(m *mountinfo.Info, path string) string {
	relPath, ok := strings.CutPrefix(path, strings.TrimSuffix(m.Root, "/")+"/")
	if !ok || strings.HasPrefix(path, "/..") || strings.HasSuffix(path, " (deleted)") {
		return ""
	}
	return relPath
}
