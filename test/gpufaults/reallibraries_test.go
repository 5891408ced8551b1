package gpufaults

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/api/client"
	"berth/test/support/debian"
	"berth/test/support/need"
	"berth/test/support/ociarchive"
)

const driverPackages = `libcuda1 libnvidia-ml1 libnvidia-ptxjitcompiler1 libnvidia-pkcs11-openssl3 libnvidia-nvvm4 libnvidia-encode1 libnvcuvid1
	libnvidia-eglcore libnvidia-glcore libnvidia-glvkspirv libegl-nvidia0 nvidia-egl-common nvidia-vulkan-common
	nvidia-opencl-icd nvidia-opencl-common nvidia-smi`

// TestRealLibraries runs jobs on a host with NVIDIA's own files, in the layout of Debian. Only the kernel module is missing.
func TestRealLibraries(t *testing.T) {
	need.Programs(t, "apt-get", "dpkg-deb")
	c := newHosts(t, 1, "--gpu-graphics=true")
	c.must(c.first().UseDriverPackages(t.Context(), c.unpackDriver()))
	c.form()
	for _, user := range []string{"root", "berth"} {
		c.runProbeJob(user, `
			libraries="libcuda.so libcuda.so.1 libnvidia-ml.so.1 libnvidia-ptxjitcompiler.so.1 libnvidia-nvvm.so.4 libnvidia-encode.so.1 libEGL_nvidia.so.0"
			opencl=$(cat /etc/OpenCL/vendors/nvidia.icd)
			probe $libraries $opencl
			env -u LD_LIBRARY_PATH probe $libraries $opencl
			/sbin/ldconfig -p | grep 'libcuda.so.1 .*=> /.berth/driver/libcuda.so.1'
			grep libEGL_nvidia /usr/share/glvnd/egl_vendor.d/10_nvidia.json
			grep libGLX_nvidia /usr/share/vulkan/icd.d/nvidia_icd.json
			/usr/bin/nvidia-smi | grep "couldn't communicate with the NVIDIA driver"`)
	}
	if out, err := c.first().Berth(t.Context(), "admin", "node", "check", c.first().Name); !strings.Contains(out, "initialize CUDA (CUDA_ERROR") {
		t.Errorf("the test of the GPUs doesn't reach the real cuInit: %v\n%s", err, out)
	}
}

// unpackDriver returns the folder with the files of driverPackages. The folder stays for later tests.
func (c *testCluster) unpackDriver() string {
	c.Helper()
	dir, err := filepath.Abs(fmt.Sprintf("../../build/nvidia-driver-%.6x", sha256.Sum256([]byte(driverPackages))))
	c.must(err)
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	files, err := debian.Download(c.Context(), c.TempDir(), "non-free", strings.Fields(driverPackages))
	c.must(err)
	c.must(os.RemoveAll(dir + ".new"))
	for _, file := range files {
		c.mustRun(exec.Command("dpkg-deb", "--extract", file, dir+".new"))
	}
	c.must(os.Rename(dir+".new", dir))
	return dir
}

// runProbeJob runs a script with a GPU as a user of the image of importProbeImage. All commands must succeed.
func (c *testCluster) runProbeJob(user, script string, flags ...string) {
	c.Helper()
	submit := []string{"run", "as-" + user, "--image", c.importProbeImage(user), "--gpus", "1",
		"--cpus", "0.4", "--memory", "256MiB", "--storage", "64MiB"}
	if out, err := c.first().Berth(c.Context(), slices.Concat(submit, flags, []string{"--", "sh", "-exc", script})...); err != nil {
		c.Errorf("%v\n%s", err, out)
	}
}

// importProbeImage returns the name of a new image with testdata/probe.c, and with the C library of this machine.
func (c *testCluster) importProbeImage(user string) string {
	c.Helper()
	probe := filepath.Join(c.TempDir(), "probe")
	c.mustRun(exec.Command("gcc", "-o", probe, "testdata/probe.c"))
	sources := map[string]string{"bin/probe": probe, "sbin/ldconfig": "/sbin/ldconfig", "lib64/ld-linux-x86-64.so.2": "/lib64/ld-linux-x86-64.so.2"}
	for _, name := range []string{"libc.so.6", "libm.so.6", "libdl.so.2", "libpthread.so.0", "librt.so.1"} {
		sources["usr/lib/x86_64-linux-gnu/"+name] = "/lib/x86_64-linux-gnu/" + name
	}
	image := ociarchive.Options{Name: "probe:" + user, User: user, Files: map[string][]byte{}}
	for name, source := range sources {
		content, err := os.ReadFile(source)
		c.must(err)
		image.Files[name] = content
	}
	var archive bytes.Buffer
	c.must(ociarchive.Write(&archive, image))
	_, err := c.client().ImportImage(c.Context(), &archive, client.ImportOptions{}, nil)
	c.must(err)
	return image.Name
}

// mustRun returns the output of a command.
func (c *testCluster) mustRun(cmd *exec.Cmd) string {
	c.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}
