package daemon

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/containerd/containerd/api/services/tasks/v1"
	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/defaults"
	"golang.org/x/sys/unix"

	"berth/test/support/hosts"
)

// Counts holds the number of host resources of each kind that containers use. Equal counts before
// and after a test mean that it leaked nothing.
type Counts struct {
	containers, tasks, snapshots, mounts, namespaces, loops, links, cgroups, shims int
}

// exceeds reports whether the host has more of any resource than before. Having fewer is fine, because a daemon also
// removes what a killed test left behind.
func (c Counts) exceeds(before Counts) bool {
	return c.containers > before.containers || c.tasks > before.tasks || c.snapshots > before.snapshots ||
		c.mounts > before.mounts || c.namespaces > before.namespaces || c.loops > before.loops ||
		c.links > before.links || c.cgroups > before.cgroups || c.shims > before.shims
}

// Leftovers counts the host resources of the daemon's containers. It leaves out idle caches, which stay mounted.
func (d *Daemon) Leftovers() Counts {
	d.T.Helper()
	client := d.dialContainerd()
	defer client.Close()

	running, err := client.TaskService().List(context.Background(), &tasks.ListTasksRequest{})
	if err != nil {
		d.T.Fatal(err)
	}

	cgroupsV2 := Paths(d.T, "/sys/fs/cgroup"+d.Cgroups()+"/*/cgroup.procs")
	cgroupsV1 := Paths(d.T, "/sys/fs/cgroup/*"+d.Cgroups()+"/*/cgroup.procs")
	idleCaches := d.idleCaches()
	return Counts{
		containers: d.Containers(),
		tasks:      len(running.Tasks),
		snapshots:  d.Snapshots(),
		mounts:     d.Mounts() - idleCaches,
		namespaces: d.Namespaces(),
		loops:      len(hosts.LoopFiles(d.Dir)) - idleCaches,
		links:      len(Paths(d.T, "/sys/class/net/"+d.Bridge+"/brif/*")),
		cgroups:    len(cgroupsV2) + len(cgroupsV1),
		shims:      d.Shims(),
	}
}

// idleCaches counts the job caches that are mounted read-only.
func (d *Daemon) idleCaches() (n int) {
	d.T.Helper()
	for _, dir := range Paths(d.T, d.Data()+"/volumes/caches/mounts/*") {
		var stat unix.Statfs_t
		if err := unix.Statfs(dir, &stat); err == nil && stat.Flags&unix.ST_RDONLY != 0 {
			n++
		}
	}
	return n
}

// Containers counts the daemon's containers in containerd.
func (d *Daemon) Containers() int {
	d.T.Helper()
	client := d.dialContainerd()
	defer client.Close()

	containers, err := client.Containers(context.Background())
	if err != nil {
		d.T.Fatal(err)
	}
	return len(containers)
}

func (d *Daemon) dialContainerd() *containerd.Client {
	d.T.Helper()
	client, err := containerd.New(host.containerd,
		containerd.WithDefaultNamespace(d.Name), containerd.WithTimeout(time.Minute))
	if err != nil {
		d.T.Fatal(err)
	}
	return client
}

// Ctr returns a command that runs ctr, containerd's CLI, in the daemon's namespace. "make test" doesn't build ctr, so
// only the slower test suites can use it.
func (d *Daemon) Ctr(args ...string) *exec.Cmd {
	return exec.Command("ctr", append([]string{"-a", host.containerd, "-n", d.Name}, args...)...)
}

// ReadLines runs cmd and returns the number of whitespace-separated words in its output. For a command that prints one
// ID per line, that's the number of lines.
func ReadLines(t *testing.T, cmd *exec.Cmd) int {
	t.Helper()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
	}
	return len(strings.Fields(string(out)))
}

// Paths returns the paths that match a glob pattern.
func Paths(t *testing.T, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// Snapshots counts containerd's writable snapshots. Read-only ones belong to images and are
// expected to stay.
func (d *Daemon) Snapshots() (n int) {
	d.T.Helper()
	client := d.dialContainerd()
	defer client.Close()

	snapshotter := client.SnapshotService(defaults.DefaultSnapshotter)
	err := snapshotter.Walk(context.Background(), func(_ context.Context, info snapshots.Info) error {
		if info.Kind == snapshots.KindActive {
			n++
		}
		return nil
	})
	if err != nil {
		d.T.Fatal(err)
	}
	return n
}

// Mounts counts the mounts below the daemon's directory and the root file systems of the
// daemon's containers.
func (d *Daemon) Mounts() (n int) {
	d.T.Helper()
	raw, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		d.T.Fatal(err)
	}

	for line := range strings.Lines(string(raw)) {
		if strings.Contains(line, d.Dir+"/") || strings.Contains(line, "v2.task/"+d.Name+"/") {
			n++
		}
	}
	return n
}

// Namespaces counts the network namespaces that are in use by processes in the daemon's containers.
func (d *Daemon) Namespaces() int {
	d.T.Helper()
	seen := map[string]bool{}
	for _, path := range Paths(d.T, "/proc/[0-9]*/ns/net") {
		groups, _ := os.ReadFile(filepath.Join(filepath.Dir(path), "..", "cgroup")) // the process may have exited
		if ns, err := os.Readlink(path); err == nil && strings.Contains(string(groups), ":"+d.Cgroups()+"/") {
			seen[ns] = true
		}
	}
	return len(seen)
}

// Shims counts the running containerd shims of the daemon's containers.
func (d *Daemon) Shims() (n int) {
	d.T.Helper()
	for _, path := range Paths(d.T, "/proc/[0-9]*/cmdline") {
		raw, _ := os.ReadFile(path) // empty for a zombie
		line := string(raw)
		if strings.Contains(line, "containerd-shim") && strings.Contains(line, "-namespace\x00"+d.Name+"\x00") {
			n++
		}
	}
	return n
}

// CgroupOf returns the cgroup directory of the container with the given run ID, or "" if there is none. With cgroup v1,
// the directory is in the given controller's hierarchy.
func CgroupOf(t *testing.T, controller, run string) string {
	t.Helper()
	for _, root := range []string{"/sys/fs/cgroup/" + controller, "/sys/fs/cgroup"} {
		if found := Paths(t, root+CgroupParent()+"/*/"+run); len(found) == 1 {
			return found[0]
		}
	}
	return ""
}
