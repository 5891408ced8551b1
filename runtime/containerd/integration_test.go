package containerd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/typeurl/v2"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/runtime"
	"berth/runtime/crilog"
	"berth/runtime/runtimetest"
	"berth/test/image/ociarchive"
)

// fixture is a Runtime with an image. At the end of the test, the fixture checks that the
// containers have left nothing on the host.
type fixture struct {
	*Runtime
	t *testing.T
}

const demoImage = "demo:latest"

func newFixture(t *testing.T, options ociarchive.Options) *fixture {
	t.Helper()
	f := &fixture{Runtime: shared.open(t), t: t}
	if _, err := f.Import(t.Context(), bytes.NewReader(demoArchive(t, options)), demoImage); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		left := shared.finalLeftovers(t, f.Runtime)
		if len(left) > 0 {
			t.Errorf("left on the host:\n%s", strings.Join(left, "\n"))
		}
		if err := f.RemoveImage(context.Background(), demoImage); err != nil {
			t.Error(err)
		}
		removeReplacedImages(t, f.Runtime)
	})
	return f
}

// start creates and starts a container, which is deleted at the end of the test.
func (f *fixture) start(spec runtime.Spec) runtime.Process {
	f.t.Helper()
	f.create(spec)
	process, err := f.Start(f.t.Context(), spec.ID)
	if err != nil {
		f.t.Fatal(err)
	}
	return process
}

func (f *fixture) create(spec runtime.Spec) {
	f.t.Helper()
	if _, err := f.Create(f.t.Context(), spec); err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := errors.Join(f.Kill(ctx, spec.ID), f.Delete(ctx, spec.ID)); err != nil {
			f.t.Error(err)
		}
	})
}

// output runs a container until its end and returns its output.
func (f *fixture) output(spec runtime.Spec) string {
	f.t.Helper()
	spec.LogPath = filepath.Join(f.t.TempDir(), "log")
	f.start(spec)
	if _, err := f.Wait(f.t.Context(), spec.ID); err != nil {
		f.t.Fatal(err)
	}
	if err := f.Delete(f.t.Context(), spec.ID); err != nil { // after Delete, the log is complete
		f.t.Fatal(err)
	}
	content, err := crilog.ReadFile(spec.LogPath)
	if err != nil {
		f.t.Fatal(err)
	}
	return string(content)
}

func shellSpec(id, script string) runtime.Spec {
	return runtime.Spec{ID: id, Image: demoImage, Args: []string{"/bin/sh", "-c", script}}
}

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
			Nodes: []gpu.DeviceNode{{Path: fmt.Sprintf("/dev/nvidia%d", minor), Major: 195, Minor: minor}},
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
	join := "for f in /sys/fs/cgroup" + f.newCgroupPath("devices") + "/cgroup.procs /sys/fs/cgroup/devices" + f.newCgroupPath("devices") + "/cgroup.procs; do [ -e $f ] && echo $$ >$f; done; exec cat "
	for device, want := range map[string]string{"/dev/nvidia0": "Operation not permitted", "/dev/nvidia1": "No such device or address"} {
		if output, _ := exec.CommandContext(t.Context(), "sh", "-c", join+device).CombinedOutput(); !strings.Contains(string(output), want) {
			t.Errorf("opening %s in the cgroup gives %q, want %q", device, output, want)
		}
	}
	if err := f.SetDevices(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
}

func TestLog(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	log := filepath.Join(t.TempDir(), "of the/run?a=1&b.log")
	spec := runtime.Spec{ID: "log", Image: demoImage, Args: []string{"/bin/workload", "fill-log", "10"}, LogPath: log}
	spec.Limits.LogBytes = 1 << 20
	// The container writes its output after the Runtime that has created the container is closed.
	maker := shared.open(t)
	if _, err := maker.Create(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	process, err := maker.Start(t.Context(), spec.ID)
	if err != nil {
		t.Fatal(err)
	}
	maker.Close()
	runtimetest.Eventually(t, "10 MiB are written", func() bool {
		_, err := os.Stat(pathInContainer(process.Pid, "/tmp/filled"))
		return err == nil
	})
	if err := f.Signal(t.Context(), spec.ID, int(unix.SIGTERM)); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Wait(t.Context(), spec.ID); err != nil {
		t.Fatal(err)
	}
	if err := f.Delete(t.Context(), spec.ID); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{log, log + ".1"} {
		if info, err := os.Stat(file); err != nil || info.Size() > spec.Limits.LogBytes || info.Size() == 0 {
			t.Errorf("%s: %v, %v; want it to be there, with at most a MiB", file, info, err)
		}
	}
	content, _ := os.ReadFile(log)
	if !strings.Contains(string(content), "asked to stop") {
		t.Errorf("the last line isn't in the log, it ends in %q", content[max(0, len(content)-100):])
	}
}

func TestOutOfMemory(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	spec := runtime.Spec{ID: "oom", Image: demoImage, Args: []string{"/bin/workload", "allocate", "200"}}
	spec.Limits.MemoryMiB = 32
	f.start(spec)
	exit, err := f.Wait(t.Context(), "oom")
	if err != nil || !exit.OOM || !exit.Known || exit.Code == 0 {
		t.Errorf("exit is %+v, %v; want out of memory", exit, err)
	}
	if c, err := f.Inspect(t.Context(), "oom"); err != nil || !c.Exit.OOM {
		t.Errorf("Inspect gives %+v, %v; want out of memory", c, err)
	}
}

// TestImageNotUnpacked checks that an image from another program is unpacked at its first use.
func TestImageNotUnpacked(t *testing.T) {
	f := &fixture{Runtime: shared.open(t), t: t}
	image := demoArchive(t, ociarchive.Options{Files: map[string][]byte{"etc/other": []byte("other")}})
	if _, err := f.client.Import(t.Context(), bytes.NewReader(image)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.RemoveImage(context.Background(), demoImage); err != nil {
			t.Error(err)
		}
	})
	if output := f.output(shellSpec("unpacked", "cat /etc/other")); output != "other" {
		t.Errorf("the container wrote %q", output)
	}
}

// TestImageNotUnpackedBounds checks that the limits also apply to an image from another program, at each
// use.
func TestImageNotUnpackedBounds(t *testing.T) {
	r := shared.openPulling(t, func(c *Config) { c.MaxImport = 32 * mib })
	r.Statfs = fillingDisk()
	image := demoArchive(t, ociarchive.Options{Files: map[string][]byte{"zeros": make([]byte, 64*mib)}})
	if _, err := r.client.Import(t.Context(), bytes.NewReader(image)); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := r.ImageUser(t.Context(), demoImage, ""); !errors.Is(err, runtime.ErrInvalid) || !strings.Contains(err.Error(), "unpacked") {
			t.Errorf("the user of a large image: %v", err)
		}
	}
}

func TestCommandCannotRun(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	output := f.output(runtime.Spec{ID: "nocommand", Image: demoImage, Entrypoint: []string{"/bin/nothing"}})
	if !strings.Contains(output, `cannot run "/bin/nothing"`) {
		t.Errorf("the log says %q", output)
	}
}

func TestDefaultCommandAndDir(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	process := f.start(runtime.Spec{ID: "default", Image: demoImage})
	runtimetest.Eventually(t, "the image's command counts", func() bool {
		content, _ := os.ReadFile(pathInContainer(process.Pid, "/tmp/counter"))
		return strings.Count(string(content), "\n") >= 2
	})
	if dir, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", process.Pid)); err != nil || dir != "/tmp" {
		t.Errorf("it works in %q, %v; want the image's /tmp", dir, err)
	}
}

// TestFailedCreate checks that a failed Create leaves nothing on the host. runc rejects the mount
// when the record, the snapshot and the bundle already exist.
func TestFailedCreate(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	spec := shellSpec("failed", "true")
	spec.Mounts = []runtime.Mount{{Source: "/nonexistent/volume", Target: "/data"}}
	if _, err := f.Create(t.Context(), spec); err == nil || !strings.Contains(err.Error(), "/nonexistent/volume") {
		t.Errorf("Create: %v, want an error that names the source", err)
	}
	spec.Mounts = nil
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := f.Create(cancelled, spec); !errors.Is(err, context.Canceled) {
		t.Errorf("Create with a cancelled context: %v", err)
	}
	f.create(spec) // the id is free again
}

// TestCrashedCreate checks that the leftovers of a crash during Create are listed and can be
// deleted.
func TestCrashedCreate(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	encoded, err := typeurl.MarshalAny(&specs.Spec{})
	if err != nil {
		t.Fatal(err)
	}
	record := containers.Container{
		ID: "crashed", Image: demoImage, Spec: encoded, Runtime: containers.RuntimeInfo{Name: runcRuntime},
		Snapshotter: "overlayfs", SnapshotKey: "crashed",
	}
	if _, err := f.client.ContainerService().Create(t.Context(), record); err != nil {
		t.Fatal(err)
	}
	if _, err := f.client.SnapshotService("overlayfs").Prepare(t.Context(), "crashed", ""); err != nil {
		t.Fatal(err)
	}
	c, err := f.Inspect(t.Context(), "crashed")
	if err != nil || c.State != runtime.StateCreated || c.Pid != 0 {
		t.Errorf("Inspect gives %+v, %v; want created without a process", c, err)
	}
	if _, err := f.Start(t.Context(), "crashed"); !errors.Is(err, runtime.ErrNotFound) {
		t.Errorf("Start: %v, want not found", err)
	}
	if c, err := f.Inspect(t.Context(), "crashed"); err != nil || c.State != runtime.StateCreated {
		t.Errorf("after the refused Start, Inspect gives %+v, %v", c, err)
	}
	if err := f.Delete(t.Context(), "crashed"); err != nil {
		t.Error(err)
	}
}

// TestForgottenTask checks that Delete removes the cgroup and the shim of a container whose task containerd doesn't know.
// Both can happen if berthd is killed while containerd creates the task.
func TestForgottenTask(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	leaveInterruptedStart(t, f.Runtime, "never-created")
	f.start(shellSpec("forgotten", "sleep 600"))
	containerd := shared.spawnConfig()
	if err := Stop(t.Context(), containerd.Dir); err != nil {
		t.Fatal(err)
	}
	bundle := bundlePath(containerd.Dir, shared.namespace(), "forgotten")
	if err := errors.Join(unmountBelow(bundle), os.RemoveAll(bundle)); err != nil {
		t.Fatal(err)
	}
	if _, err := Spawn(t.Context(), containerd); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, "the connection is back", func() bool {
		_, err := f.List(t.Context())
		return err == nil
	})
	for _, id := range []string{"never-created", "forgotten"} {
		if err := errors.Join(f.Kill(t.Context(), id), f.Delete(t.Context(), id)); err != nil {
			t.Error(err)
		}
	}
}

// TestLostTask kills the shim, the only process that knows how the container ends.
func TestLostTask(t *testing.T) {
	f := newFixture(t, ociarchive.Options{})
	f.start(shellSpec("lost", "sleep 600"))
	shims := findProcesses("-id", "lost\x00-address\x00"+shared.address)
	if len(shims) != 1 {
		t.Fatalf("shims are %v, want one", shims)
	}
	if err := unix.Kill(shims[0], unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, "the container has ended", func() bool {
		c, err := f.Inspect(t.Context(), "lost")
		return err == nil && c.State == runtime.StateExited && !c.Exit.Known
	})
	if exit, err := f.Wait(t.Context(), "lost"); err != nil || exit.Known {
		t.Errorf("Wait gives %+v, %v; want an end that nobody saw", exit, err)
	}
}

func pathInContainer(pid int, path string) string { return fmt.Sprintf("/proc/%d/root%s", pid, path) }

func readProcFile(t *testing.T, pid int, file string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), file))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(content))
}

// finalLeftovers returns the leftovers after the shims and loggers of deleted containers have
// ended, which happens shortly after Delete.
func (h *testHost) finalLeftovers(t *testing.T, r *Runtime) []string {
	t.Helper()
	left := h.leftovers(t, r)
	for deadline := time.Now().Add(testTimeout); len(left) > 0 && time.Now().Before(deadline); left = h.leftovers(t, r) {
		time.Sleep(10 * time.Millisecond)
	}
	return slices.Clip(left)
}
