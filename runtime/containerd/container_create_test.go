package containerd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/typeurl/v2"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"berth/runtime"
	"berth/runtime/runtimetest"
	"berth/test/support/ociarchive"
)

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
	if !strings.Contains(output, `can't run "/bin/nothing"`) {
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
