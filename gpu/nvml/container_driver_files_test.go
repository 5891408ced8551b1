package nvml

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"berth/gpu"
	"berth/internal/cudaversion"
	"berth/test/support/need"
)

const fakeVersion = "550.54.15"

// fakeDriver creates the files of a driver below root as on Debian.
func fakeDriver(t *testing.T, root string) {
	t.Helper()
	libs := filepath.Join(root, "usr/lib/x86_64-linux-gnu")
	foreign := filepath.Join(root, "usr/lib/aarch64-linux-gnu")
	for _, dir := range []string{libs, foreign, filepath.Join(root, "usr/bin"),
		filepath.Join(root, "lib/firmware/nvidia", fakeVersion), filepath.Join(root, "dev/nvidia-caps")} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, soname := range map[string]string{
		"libcuda": "libcuda.so.1", "libnvidia-ml": "libnvidia-ml.so.1", "libnvidia-ptxjitcompiler": "libnvidia-ptxjitcompiler.so.1",
		"libnvidia-nvvm": "libnvidia-nvvm.so.4", "libnvidia-gpucomp": "libnvidia-gpucomp.so." + fakeVersion,
	} {
		file := filepath.Join(libs, name+".so."+fakeVersion)
		compile := exec.Command("gcc", "-shared", "-xc", "/dev/null", "-Wl,-soname,"+soname, "-o", file)
		if text, err := compile.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, text)
		}
		if soname != filepath.Base(file) {
			if err := os.Symlink(filepath.Base(file), filepath.Join(libs, soname)); err != nil {
				t.Fatal(err)
			}
		}
	}
	// Only the ELF header tells the architecture.
	header, err := os.ReadFile(filepath.Join(libs, "libcuda.so."+fakeVersion))
	if err != nil {
		t.Fatal(err)
	}
	header[18], header[19] = 0xB7, 0 // another architecture
	for path, text := range map[string][]byte{
		filepath.Join(foreign, "libnvidia-foreign.so."+fakeVersion):              header,
		filepath.Join(root, "usr/bin/nvidia-smi"):                                []byte("#!/bin/sh\n"),
		filepath.Join(root, "lib/firmware/nvidia", fakeVersion, "gsp_ga10x.bin"): nil,
	} {
		if err := os.WriteFile(path, text, 0o755); err != nil {
			t.Fatal(err)
		}
	}
}

// canMakeDevices reports whether this process may create device nodes, which usually takes root.
func canMakeDevices(t *testing.T) bool {
	return unix.Mknod(filepath.Join(t.TempDir(), "null"), unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))) == nil
}

func needDevices(t *testing.T) {
	need.That(t, canMakeDevices(t), "creating device nodes needs root: run the command with sudo")
}

// node creates a character device.
func node(t *testing.T, root, name string, major, minor uint32) {
	t.Helper()
	needDevices(t)
	if err := unix.Mknod(filepath.Join(root, name), unix.S_IFCHR|0o600, int(unix.Mkdev(major, minor))); err != nil {
		t.Fatalf("make %s: %v", name, err)
	}
}

func TestDriverFiles(t *testing.T) {
	root := t.TempDir()
	fakeDriver(t, root)
	fakeNodes(t, root)
	files, problem := discoverFiles(root, fakeVersion)
	lib := func(name, soname string) gpu.DriverFile {
		return gpu.DriverFile{Source: filepath.Join(root, "usr/lib/x86_64-linux-gnu", name+".so."+fakeVersion), Target: "/.berth/driver/" + soname}
	}
	want := []gpu.DriverFile{
		lib("libcuda", "libcuda.so"), lib("libcuda", "libcuda.so.1"),
		lib("libnvidia-gpucomp", "libnvidia-gpucomp.so."+fakeVersion),
		lib("libnvidia-ml", "libnvidia-ml.so.1"), lib("libnvidia-nvvm", "libnvidia-nvvm.so.4"),
		lib("libnvidia-ptxjitcompiler", "libnvidia-ptxjitcompiler.so.1"),
		{Source: root + "/lib/firmware/nvidia/550.54.15/gsp_ga10x.bin", Target: "/lib/firmware/nvidia/550.54.15/gsp_ga10x.bin"},
		{Source: root + "/usr/bin/nvidia-smi", Target: "/usr/bin/nvidia-smi"},
	}
	if diff := cmp.Diff(want, files); diff != "" || problem.Message != "" {
		t.Errorf("problem %q (-want +got):\n%s", problem, diff)
	}
}

// Cloud images keep the driver's programs in a directory such as /usr/local/nvidia/bin, which isn't in an image's PATH.
func TestDriverProgramsAreInThePath(t *testing.T) {
	root := t.TempDir()
	fakeDriver(t, root)
	fakeNodes(t, root)

	const dir = "/usr/local/nvidia/bin"
	program := root + dir + "/nvidia-smi"
	if err := os.MkdirAll(root+dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(root+"/usr/bin/nvidia-smi", program); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)

	files, _ := discoverFiles(root, fakeVersion)
	if want := (gpu.DriverFile{Source: program, Target: "/usr/bin/nvidia-smi"}); !slices.Contains(files, want) {
		t.Errorf("%v isn't among the mounts %v", want, files)
	}
}

// fakeNodes creates the shared device nodes of a driver. Without root they're links to /dev/null, which is enough for
// the tests that don't check device numbers.
func fakeNodes(t *testing.T, root string) {
	t.Helper()
	if !canMakeDevices(t) {
		for _, name := range []string{"dev/nvidiactl", "dev/nvidia-uvm", "dev/nvidia-uvm-tools"} {
			if err := os.Symlink("/dev/null", filepath.Join(root, name)); err != nil {
				t.Fatal(err)
			}
		}
		return
	}

	node(t, root, "dev/nvidiactl", 195, 255)
	node(t, root, "dev/nvidia-uvm", 507, 0)
	node(t, root, "dev/nvidia-uvm-tools", 507, 1)
}

// install gives the host all files with which CUDA works.
func (s *stubDriver) install() {
	s.t.Helper()
	fakeDriver(s.t, s.root)
	fakeNodes(s.t, s.root)
}

// A container gets its own device, the shared nodes, and for a MIG device its
// capability nodes.
func TestContainerDevice(t *testing.T) {
	s := newStub(t, "new")
	s.control("mig=2")
	s.install()
	for _, n := range []struct {
		name         string
		major, minor uint32
	}{
		{"dev/nvidia0", 195, 0}, {"dev/nvidia1", 195, 1}, {"dev/nvidia-caps/nvidia-cap12", 236, 12},
	} {
		node(t, s.root, n.name, n.major, n.minor)
	}
	s.write(s.root+"/proc/devices", "Character devices:\n195 nvidia\n236 nvidia-caps\n\nBlock devices:\n  7 loop\n")
	caps := s.root + "/proc/driver/nvidia/capabilities/gpu0/mig/gi2"
	s.write(caps+"/access", "DeviceFileMinor: 12\nDeviceFileMode: 292\nDeviceFileModify: 1\n")
	s.write(caps+"/ci0/access", "DeviceFileMinor: 13\n")
	d := s.open()
	inventory := inventoryOf(t, d)
	if inventory.Message != "" || len(inventory.Faults) > 0 {
		t.Errorf("message %q, faults %+v", inventory.Message, inventory.Faults)
	}
	shared := []gpu.DeviceNode{{Path: "/dev/nvidiactl", Major: 195, Minor: 255},
		{Path: "/dev/nvidia-uvm", Major: 507, Minor: 0}, {Path: "/dev/nvidia-uvm-tools", Major: 507, Minor: 1}}
	for _, test := range []struct {
		uuid string
		want []gpu.DeviceNode
	}{
		{gpuUUID(1), append(shared[:3:3], gpu.DeviceNode{Path: "/dev/nvidia1", Major: 195, Minor: 1})},
		{migUUID(101), append(shared[:3:3], gpu.DeviceNode{Path: "/dev/nvidia0", Major: 195, Minor: 0},
			gpu.DeviceNode{Path: "/dev/nvidia-caps/nvidia-cap12", Major: 236, Minor: 12}, gpu.DeviceNode{Path: "/dev/nvidia-caps/nvidia-cap13", Major: 236, Minor: 13})},
	} {
		device := d.ContainerDevice(infoOf(t, inventory, test.uuid))
		if diff := cmp.Diff(test.want, device.Nodes); diff != "" {
			t.Errorf("%s (-want +got):\n%s", test.uuid, diff)
		}
		if device.Env[cudaversion.DriverVariable] != fakeVersion {
			t.Errorf("%s: environment %v", test.uuid, device.Env)
		}
		targets := map[string]string{}
		for _, m := range device.Files {
			targets[m.Target] = m.Source
		}
		for target, source := range map[string]string{
			"/.berth/driver/libcuda.so.1": "/usr/lib/x86_64-linux-gnu/libcuda.so." + fakeVersion,
			"/usr/bin/nvidia-smi":         "/usr/bin/nvidia-smi",
		} {
			if targets[target] != s.root+source {
				t.Errorf("%s comes from %q", target, targets[target])
			}
		}
	}
}

// TestGraphics checks that a container can draw on its own GPU only, if the host offers that, and that the
// container gets no file that is missing.
func TestGraphics(t *testing.T) {
	for _, offered := range []bool{true, false} {
		s := newStub(t, "new")
		s.install()
		node(t, s.root, "dev/nvidia-modeset", 195, 254)
		for i, address := range []string{"0000:07:00.0", "0000:0f:00.0"} {
			name := fmt.Sprint("renderD", 128+i)
			s.write(s.root+"/sys/bus/pci/devices/"+address+"/drm/"+name+"/dev", "")
			s.write(s.root+"/dev/dri/by-path/x", "")
			node(t, s.root, "dev/dri/"+name, 226, 128+uint32(i))
		}
		s.write(s.root+"/usr/share/glvnd/egl_vendor.d/10_nvidia.json", "{}")
		s.write(s.root+"/usr/share/glvnd/egl_vendor.d/50_mesa.json", "{}")
		s.write(s.root+"/etc/vulkan/icd.d/nvidia_icd.json", "{}")
		if err := os.Symlink("removed.json", s.root+"/etc/vulkan/icd.d/nvidia_old.json"); err != nil {
			t.Fatal(err)
		}
		s.cfg.Graphics = offered
		d := s.open()
		device := d.ContainerDevice(infoOf(t, inventoryOf(t, d), gpuUUID(1)))
		var got []string
		for _, n := range device.Nodes {
			got = append(got, n.Path)
		}
		for _, m := range device.Files {
			if strings.HasSuffix(m.Target, ".json") {
				got = append(got, m.Target)
			}
		}
		want := []string{"/dev/nvidiactl", "/dev/nvidia-uvm", "/dev/nvidia-uvm-tools", "/dev/nvidia1"}
		if offered {
			want = append(want, "/dev/nvidia-modeset", "/dev/dri/renderD129", "/etc/vulkan/icd.d/nvidia_icd.json", "/usr/share/glvnd/egl_vendor.d/10_nvidia.json")
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("offered: %t (-want +got):\n%s", offered, diff)
		}
		for _, name := range []string{"renderD128", "renderD129"} {
			if info, err := os.Stat(s.root + "/dev/dri/" + name); err != nil || info.Mode().Perm() != 0o600 {
				t.Errorf("offered: %t: the mode of %s on the host has changed (%v)", offered, name, err)
			}
		}
	}
}

// TestContainerDeviceWithoutNodes checks that a container gets at least the node of its device on a host
// without device nodes. Consumer GPUs get no forward-compatibility libraries.
func TestContainerDeviceWithoutNodes(t *testing.T) {
	s := newStub(t, "new")
	s.control("model=NVIDIA GeForce RTX 4090")
	d := s.open()
	device := d.ContainerDevice(infoOf(t, inventoryOf(t, d), gpuUUID(1)))
	want := gpu.ContainerDevice{
		Name:  gpuUUID(1),
		Nodes: []gpu.DeviceNode{{Path: "/dev/nvidia1", Major: 195, Minor: 1}},
		Env:   map[string]string{cudaversion.DriverVariable: fakeVersion, cudaversion.NoCompatVariable: "1"},
	}
	if diff := cmp.Diff(want, device); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func infoOf(t *testing.T, inventory gpu.Inventory, uuid string) gpu.Info {
	t.Helper()
	for _, d := range inventory.Devices {
		if d.UUID == uuid {
			return d
		}
	}
	t.Fatalf("no device %s", uuid)
	return gpu.Info{}
}
