package e2e

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"berth/api/client"
	"berth/gpu"
	"berth/gpu/gputest"
	"berth/gpu/nvml"
	"berth/model"
	"berth/runtime"
	"berth/runtime/containerd"
	"berth/runtime/crilog"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

const driverVersion = "550.54.15"

// compileC compiles C source to a program or a library.
func compileC(t *testing.T, source, out string, flags ...string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(out), 0o755); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("gcc", append([]string{"-xc", source, "-w", "-o", out}, flags...)...)
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, text)
	}
}

func write(t *testing.T, path, content string) string {
	t.Helper()
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, []byte(content), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// driverRoot creates the root directory of a host with an NVIDIA driver: the files of the
// kernel module, and stub libraries at Debian's paths. The CUDA stub reports one device.
func driverRoot(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	write(t, filepath.Join(root, "proc/driver/nvidia/version"),
		"NVRM version: NVIDIA UNIX x86_64 Kernel Module  "+driverVersion+"  Tue Mar  5 22:23:56 UTC 2024\n")
	source := write(t, filepath.Join(t.TempDir(), "cuda.c"), "int cuInit(unsigned f) { return 0; } int cuDeviceGetCount(int *n) { *n = 1; return 0; }")
	for library, soname := range map[string]string{"libcuda": "libcuda.so.1", "libnvidia-ml": "libnvidia-ml.so.1"} {
		file := filepath.Join(root, "usr/lib/x86_64-linux-gnu", library+".so."+driverVersion)
		compileC(t, source, file, "-shared", "-fPIC", "-Wl,-soname,"+soname)
		if err := os.Symlink(filepath.Base(file), filepath.Join(filepath.Dir(file), soname)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

// stubDriver opens the driver below root through berthd's NVML child process, with an NVML stub
// instead of the real library.
func stubDriver(t *testing.T, root string) *nvml.Driver {
	t.Helper()
	stub := t.TempDir()
	if err := gputest.BuildNVML(t.Context(), filepath.Join(stub, "libnvidia-ml.so.1")); err != nil {
		t.Fatal(err)
	}
	d := nvml.NewDriver(nvml.Config{
		Command: []string{"/usr/bin/env", "STUB_DIR=" + t.TempDir(), "LD_LIBRARY_PATH=" + stub, testdaemon.Binary("berthd"), "nvml-child"},
		Root:    root, Log: slog.New(slog.DiscardHandler),
	})
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// cudaProgram is a C program that asks CUDA for the number of devices. The program isn't linked
// with the driver's libraries, so the dynamic loader must find the libraries at run time. With an
// argument the program first removes LD_LIBRARY_PATH, as sudo does.
const cudaProgram = `
#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
int main(int argc, char **argv) {
	if (argc > 1) { unsetenv("LD_LIBRARY_PATH"); execl(argv[0], argv[0], NULL); }
	void *cuda = dlopen("libcuda.so.1", RTLD_NOW);
	if (!cuda) { printf("%s\n", dlerror()); return 3; }
	int n = -1;
	int (*init)(unsigned) = dlsym(cuda, "cuInit"), (*count)(int *) = dlsym(cuda, "cuDeviceGetCount");
	if (init(0) || count(&n)) return 4;
	printf("%d device\n", n);
	return 0;
}`

// cudaImage returns an image with cudaProgram and the C library of this host.
func cudaImage(t *testing.T) []byte {
	t.Helper()
	program := filepath.Join(t.TempDir(), "cuda")
	compileC(t, write(t, program+".c", cudaProgram), program)
	files := map[string][]byte{}
	for inside, from := range map[string]string{
		"bin/cuda": program, "lib64/ld-linux-x86-64.so.2": "/lib64/ld-linux-x86-64.so.2",
		"usr/lib/x86_64-linux-gnu/libc.so.6": "/lib/x86_64-linux-gnu/libc.so.6",
	} {
		content, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		files[inside] = content
	}
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: "cuda:1", User: "berth", Files: files}); err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}

// TestDriverLibrariesInAContainer checks that a program in a container with a GPU loads the
// driver libraries that berthd found on the host, and that a container without a GPU has no
// driver files.
func TestDriverLibrariesInAContainer(t *testing.T) {
	tier.Gate(t)
	need.NoGPUDriver(t)
	driver := stubDriver(t, driverRoot(t))
	inventory, err := driver.Inventory(t.Context())
	for errors.Is(err, gpu.ErrStarting) || err == nil && len(inventory.Devices) == 0 && driver.Status().IsSlow {
		inventory, err = driver.Inventory(t.Context())
	}
	if err != nil || len(inventory.Devices) == 0 {
		t.Fatalf("inventory %+v: %v", inventory, err)
	}
	dir := t.TempDir()
	r, err := containerd.New(t.Context(), containerd.Config{
		Address: testdaemon.Containerd(), Namespace: "berth-e2e-driver", Helper: testdaemon.Binary("berth-helper"),
		RunDir: dir, CgroupParent: testdaemon.CgroupParent(), Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if _, err := r.Import(t.Context(), bytes.NewReader(cudaImage(t)), ""); err != nil {
		t.Fatal(err)
	}
	device := driver.ContainerDevice(inventory.Devices[0])
	if err := r.SetDevices(t.Context(), []gpu.ContainerDevice{device}); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		id      string
		command []string
		devices []string
		code    int
		says    string
	}{
		{"with-gpu", []string{"/bin/cuda"}, []string{device.Name}, 0, "1 device\n"},
		{"without-path", []string{"/bin/cuda", "again"}, []string{device.Name}, 0, "1 device\n"},
		{"without-gpu", []string{"/bin/cuda"}, nil, 3, "libcuda.so.1: cannot open shared object file: No such file or directory\n"},
	} {
		code, said := output(t, r, runtime.Spec{ID: test.id, Image: "cuda:1", Args: test.command, Devices: test.devices, LogPath: filepath.Join(dir, test.id)})
		if code != test.code || said != test.says {
			t.Errorf("%s: exit code %d, %q", test.id, code, said)
		}
	}
	if err := r.RemoveImage(t.Context(), "cuda:1"); err != nil {
		t.Error(err)
	}
}

// output runs a container and returns the exit code and the output.
func output(t *testing.T, r *containerd.Runtime, spec runtime.Spec) (code int, said string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if _, err := r.Create(ctx, spec); err != nil {
		t.Fatal(err)
	}
	_, err := r.Start(ctx, spec.ID)
	var exit runtime.Exit
	if err == nil {
		exit, err = r.Wait(ctx, spec.ID)
	}
	if err = errors.Join(err, r.Kill(ctx, spec.ID), r.Delete(ctx, spec.ID)); err != nil { // after Delete the log is complete
		t.Fatal(err)
	}
	raw, err := crilog.ReadFile(spec.LogPath)
	if err != nil {
		t.Fatal(err)
	}
	return exit.Code, string(raw)
}

// TestHostWithoutGPUs checks that a host without a GPU driver reports the missing driver, and
// still runs instances without GPUs.
func TestHostWithoutGPUs(t *testing.T) {
	t.Parallel()
	d := newDaemon(t, "--simulate-gpus", "")
	d.Up()
	d.Prepare()
	nodes, err := d.Client.Nodes.List(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if facts := nodes.Items[0].Facts; facts.GPUSource != "none" {
		t.Errorf("GPUs come from %q", facts.GPUSource)
	} else {
		wantText(t, facts.GPUMessage, "NVIDIA driver")
	}
	if _, err := d.Client.Instances.Create(t.Context(), testdaemon.NewInstance("plain", "demo", 0)); err != nil {
		t.Fatal(err)
	}
	d.WaitFor("plain", "running")
	if _, err := d.Client.Instances.Create(t.Context(), testdaemon.NewInstance("gpu", "demo", 1)); model.CodeOf(err) != model.CodeGPUKindAbsent {
		t.Errorf("an instance with a GPU: %v", err)
	}
}
