package containerd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/gpu/simulated"
	"berth/runtime"
	"berth/runtime/crilog"
	"berth/runtime/runtimetest"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

func TestLimits(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	spec := shellSpec("limits", "sleep 60")
	spec.Limits = runtime.Limits{CPUMilli: 500, MemoryMiB: 48, Pids: 77, ShmMiB: 3, OpenFiles: 1234}
	process := f.start(spec)

	want := map[string]string{
		"cpu/cpu.cfs_quota_us": "50000", "cpu/cpu.cfs_period_us": "100000",
		"memory/memory.limit_in_bytes": "50331648", "pids/pids.max": "77",
	}
	if f.cgroups.CanLimitSwap() {
		want["memory/memory.memsw.limit_in_bytes"] = "50331648"
	}
	if f.cgroups.Unified {
		want = map[string]string{"cpu.max": "50000 100000", "memory.max": "50331648", "memory.swap.max": "0", "pids.max": "77"}
	}
	for file, value := range want {
		controller, name := filepath.Split(file)
		content, err := os.ReadFile(filepath.Join(f.cgroups.Root, controller, f.newCgroupPath("limits"), name))
		if got := strings.TrimSpace(string(content)); err != nil || got != value {
			t.Errorf("%s is %q (%v), want %s", file, got, err, value)
		}
	}
	if got := readProcFile(t, process.Pid, "oom_score_adj"); got != "500" {
		t.Errorf("oom_score_adj is %s", got)
	}
	var stat unix.Statfs_t
	if err := unix.Statfs(pathInContainer(process.Pid, "/dev/shm"), &stat); err != nil || int64(stat.Blocks)*stat.Bsize != 3*mib {
		t.Errorf("/dev/shm has %d bytes, %v", int64(stat.Blocks)*stat.Bsize, err)
	}
	if mounts := readProcFile(t, process.Pid, "mountinfo"); !strings.Contains(mounts, fmt.Sprintf("max=%d", maxTerminals)) {
		t.Errorf("the number of terminals isn't limited:\n%s", mounts)
	}
	limits := readProcFile(t, process.Pid, "limits")
	if open := fmt.Sprintf("Max open files            %-20d %-20d", 1234, 1234); !strings.Contains(limits, open) {
		t.Errorf("limits are\n%s\nwant %s", limits, open)
	}
}

func TestConfinement(t *testing.T) {
	tier.Invariant(t)
	for mode, want := range map[UserNamespaces][]string{
		UserNamespacesAuto: {"NoNewPrivs:\t0\n", "CapBnd:\t00000000a80425fb\n"},
		UserNamespacesOff:  {"NoNewPrivs:\t1\n", "CapBnd:\t00000000a00405fb\n"},
	} {
		t.Run(string(mode), func(t *testing.T) { confinement(t, mode, want) })
	}
}

func confinement(t *testing.T, mode UserNamespaces, privileges []string) {
	newFixture(t, ociarchive.Options{User: "berth", Env: []string{"NVIDIA_VISIBLE_DEVICES=all", "NVIDIA_REQUIRE_CUDA=x", "FROM_IMAGE=1"}})
	f := &fixture{Runtime: shared.openWith(t, func(c *Config) { c.UserNamespaces = mode }), t: t}
	if info, err := f.Info(t.Context()); err != nil || (info.Weakness != "") != (mode == UserNamespacesOff) {
		t.Errorf("Info gives the weakness %q, %v", info.Weakness, err)
	}
	spec := shellSpec("confined", `
		cat /proc/1/comm; id; env
		grep -E '^(CapEff|CapBnd|NoNewPrivs|Seccomp):' /proc/self/status
		ip -o addr; ls -d /proc/[0-9]* | wc -l
		touch /proc/sys/kernel/x; cat /proc/kcore | head -c 1 | wc -c
		touch /.berth/x; mknod /tmp/null c 1 3; hostname`)
	spec.Env = []string{"NVIDIA_DRIVER_CAPABILITIES=all", "MINE=a=b"}
	spec.Hostname = "workspace-1"
	output := f.output(spec)
	for _, want := range append(privileges,
		"helper\n", "uid=1000(berth) gid=1000(berth)", "44(video)",
		"FROM_IMAGE=1\n", "MINE=a=b\n", "HOME=/tmp\n", "NVIDIA_VISIBLE_DEVICES=void\n",
		"Seccomp:\t2\n", "CapEff:\t0000000000000000\n",
		"inet 127.0.0.1/8", "mknod: /tmp/null: Operation not permitted", "workspace-1\n",
	) {
		if !strings.Contains(output, want) {
			t.Errorf("the container's output lacks %q", want)
		}
	}
	for _, bad := range []string{"NVIDIA_DRIVER", "NVIDIA_REQUIRE", "eth0"} {
		if strings.Contains(output, bad) {
			t.Errorf("the container's output has %q", bad)
		}
	}
	if t.Failed() {
		t.Log(output)
	}
}

// TestDevices uses device numbers without a driver. The kernel checks the device cgroup first: the
// error ENXIO means that the cgroup allows the device, and EPERM that it doesn't.
func TestDevices(t *testing.T) {
	f := newFixture(t, ociarchive.Options{User: "berth"})
	var devices []gpu.ContainerDevice
	for minor := range int64(2) {
		devices = append(devices, gpu.ContainerDevice{
			Name:  fmt.Sprintf("GPU-0000000%d", minor),
			Nodes: []gpu.DeviceNode{{Path: fmt.Sprintf("/dev/nvidia%d", minor), Major: simulated.DeviceMajor, Minor: minor}},
			Env:   map[string]string{"GPU_UUID": fmt.Sprintf("GPU-0000000%d", minor)},
		})
	}
	if err := f.SetDevices(t.Context(), devices); err != nil {
		t.Fatal(err)
	}
	spec := shellSpec("devices", `echo "$GPU_UUID"; ls /dev/nvidia*; cat /dev/nvidia1; sleep 600`)
	spec.LogPath = filepath.Join(t.TempDir(), "log")
	spec.Devices = []string{"GPU-00000001"}
	f.start(spec)
	want := []string{"/dev/nvidia1\n", "GPU-00000001\n", "cat: can't open '/dev/nvidia1': No such device or address\n"}
	runtimetest.Eventually(t, "the container has opened its device", func() bool {
		log, _ := crilog.ReadFile(spec.LogPath)
		// The order of stdout and stderr isn't defined.
		return slices.Equal(slices.Sorted(strings.Lines(string(log))), want)
	})
	// A process of the host sees the nodes of all devices. In the cgroup of the container, only the
	// container's device may be opened.
	join := "for f in /sys/fs/cgroup" + f.newCgroupPath("devices") + "/cgroup.procs /sys/fs/cgroup/devices" +
		f.newCgroupPath("devices") + "/cgroup.procs; do [ -e $f ] && echo $$ >$f; done; exec cat "

	// The nodes get a file system of their own, because /tmp may have the option nodev.
	dir := t.TempDir()
	if err := unix.Mount("nodes", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })

	for minor, want := range []string{"Operation not permitted", "No such device or address"} {
		device := filepath.Join(dir, fmt.Sprint("gpu", minor))
		if err := unix.Mknod(device, unix.S_IFCHR|0o666, int(unix.Mkdev(simulated.DeviceMajor, uint32(minor)))); err != nil {
			t.Fatal(err)
		}
		if output, _ := exec.CommandContext(t.Context(), "sh", "-c", join+device).CombinedOutput(); !strings.Contains(string(output), want) {
			t.Errorf("opening %s in the cgroup gives %q, want %q", device, output, want)
		}
	}
	if err := f.SetDevices(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
}
