package containerd

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/model/process"
	"berth/runtime"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// gpuSpec returns a container with a GPU, whose library only root of the host can read.
func (f *fixture) gpuSpec(script string, nodes ...gpu.DeviceNode) runtime.Spec {
	f.t.Helper()
	library := gpu.DriverFile{Source: filepath.Join(f.t.TempDir(), "library"), Target: gpu.DriverLibDir + "/libcuda.so.1"}
	if err := errors.Join(os.WriteFile(library.Source, nil, 0o600),
		f.SetDevices(f.t.Context(), []gpu.ContainerDevice{{Name: "GPU-1", Nodes: nodes, Files: []gpu.DriverFile{library}}})); err != nil {
		f.t.Fatal(err)
	}
	spec := shellSpec("gpu", script)
	spec.Devices = []string{"GPU-1"}
	return spec
}

// TestRestrictedFilesOfTheHost checks that all users of a container can use its devices, whatever the host allows its
// own users. Only root of the host may open /dev/loop-control, and the other node doesn't exist there.
func TestRestrictedFilesOfTheHost(t *testing.T) {
	for _, mode := range []UserNamespaces{UserNamespacesAuto, UserNamespacesOff} {
		t.Run(string(mode), func(t *testing.T) {
			newFixture(t, ociarchive.Options{User: "berth"})
			f := &fixture{Runtime: shared.openWith(t, func(c *Config) { c.UserNamespaces = mode }), t: t}
			spec := f.gpuSpec("sleep 600", gpu.DeviceNode{Path: "/dev/loop-control", Major: 10, Minor: 237})
			spec.DeviceNodes = []gpu.DeviceNode{{Path: "/dev/infiniband/uverbs99", Major: 1, Minor: 3}}
			f.start(spec)
			for _, user := range []string{"root", "", "1234"} {
				open := execSpec("sh", "-c", "! chmod 600 /dev/loop-control && cat /.berth/driver/* 3<>/dev/loop-control 4<>/dev/infiniband/uverbs99")
				open.User = user
				var out bytes.Buffer
				if code, err := f.Exec(t.Context(), spec.ID, open, process.ExecStreams{Stderr: &out}); err != nil || code != 0 {
					t.Errorf("user %q: code %d, %v: %s", user, code, err, &out)
				}
			}
			if info, err := os.Stat("/dev/loop-control"); err != nil || info.Mode()&0o007 != 0 {
				t.Errorf("all users of the host can open the device (%v)", err)
			}
		})
	}
}

// TestDriverWithoutIDMappedMounts puts the driver on ramfs, which has no idmapped mounts, like overlayfs and NFS.
func TestDriverWithoutIDMappedMounts(t *testing.T) {
	f, dir := newFixture(t, ociarchive.Options{}), t.TempDir()
	if err := unix.Mount("driver", dir, "ramfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }() // after a failure, t.TempDir reports the busy directory
	library := gpu.DriverFile{Source: filepath.Join(dir, "library"), Target: gpu.DriverLibDir + "/libcuda.so.1"}
	if err := errors.Join(os.WriteFile(library.Source, []byte("the library"), 0o600), os.Chmod(library.Source, 0o644),
		f.SetDevices(t.Context(), []gpu.ContainerDevice{{Name: "GPU-1", Files: []gpu.DriverFile{library}}})); err != nil {
		t.Fatal(err)
	}
	spec := shellSpec("gpu", "echo changed >"+library.Target+"; cat "+library.Target)
	spec.Devices = []string{"GPU-1"}
	if output := f.output(spec); !strings.Contains(output, "the library") {
		t.Errorf("the output is %q", output)
	}
}

// TestHostileLdconfig checks that the ldconfig of an image is isolated like the image's command, and that its failure
// doesn't prevent the command. The command gets no capabilities and doesn't own the cache, also if it is PID 1.
func TestHostileLdconfig(t *testing.T) {
	tier.Invariant(t)
	const describe = `(for n in mnt pid user net; do readlink /proc/self/ns/$n; done; cat /proc/self/cgroup; grep -E '^(Uid|CapBnd|Seccomp):' /proc/self/status)`
	f := newFixture(t, ociarchive.Options{User: "berth", Env: []string{"LD_PRELOAD=/tmp/x.so"},
		Files: map[string][]byte{"sbin/ldconfig": []byte("#!/bin/sh\n(echo -n $LD_PRELOAD; " + describe + ") >/etc/ld.so.cache; exit 1")}})
	for _, hasInit := range []bool{true, false} {
		spec := f.gpuSpec(describe + ` | diff - /etc/ld.so.cache && echo isolated; stat -c owner=%u /etc/ld.so.cache; grep CapPrm /proc/self/status`)
		spec.Init = &hasInit
		output := f.output(spec)
		for _, want := range []string{"ldconfig failed", "isolated\n", "owner=0\n", "CapPrm:\t0000000000000000\n"} {
			if !strings.Contains(output, want) {
				t.Errorf("init %t: the output lacks %q:\n%s", hasInit, want, output)
			}
		}
	}
}
