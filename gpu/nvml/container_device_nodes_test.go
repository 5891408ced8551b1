package nvml

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestCUDAProblems checks that all GPUs have a fault while CUDA can't work in containers.
func TestCUDAProblems(t *testing.T) {
	for _, test := range []struct {
		name   string
		damage func(s *stubDriver)
		want   string // in the message of the fault; empty: no fault
	}{
		{"complete driver", func(*stubDriver) {}, ""},
		{"no library", func(s *stubDriver) {
			s.remove("usr/lib/x86_64-linux-gnu/libcuda.so.1", "usr/lib/x86_64-linux-gnu/libcuda.so."+fakeVersion)
		},
			"libcuda.so.550.54.15 isn't installed"},
		{"libraries were upgraded", func(s *stubDriver) {
			for _, name := range []string{"libcuda", "libnvidia-ml"} {
				file := filepath.Join(s.root, "usr/lib/x86_64-linux-gnu", name+".so.")
				s.do(os.Rename(file+fakeVersion, file+"550.90.07"))
				s.do(os.Remove(file + "1"))
				s.do(os.Symlink(name+".so.550.90.07", file+"1"))
			}
		}, "library version 550.90.07 doesn't match kernel module version 550.54.15. Reboot the node"},
		{"no module nvidia-uvm", func(s *stubDriver) { s.remove("dev/nvidia-uvm") }, "modprobe nvidia-uvm"},
		{"nodes are forbidden", func(s *stubDriver) {
			s.remove("dev/nvidia-uvm")
			s.write(s.root+"/proc/devices", "507 nvidia-uvm\n")
			s.write(s.root+"/proc/driver/nvidia/params", "ModifyDeviceFiles: 0\n")
		}, "ModifyDeviceFiles=0 disables"},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newStub(t, "new")
			s.install()
			test.damage(s)
			inventory := inventoryOf(t, s.open())
			fault := inventory.Faults[gpuUUID(0)]
			if hasFaults := len(inventory.Faults) == 2 &&
				fault.Reason == "cuda_unavailable"; hasFaults != (test.want != "") || !strings.Contains(fault.Message, test.want) {
				t.Errorf("%+v", inventory.Faults)
			}
		})
	}
}

// TestDeviceNodesAreCreated checks a host that has neither created the device nodes nor
// loaded the module nvidia-uvm at boot.
func TestDeviceNodesAreCreated(t *testing.T) {
	needDevices(t)
	s := newStub(t, "new")
	fakeDriver(t, s.root)
	for _, address := range []string{"0000:07:00.0", "0000:0f:00.0"} {
		s.write(s.root+"/proc/driver/nvidia/gpus/"+address+"/information", "")
	}
	s.write(s.root+"/proc/driver/nvidia/params", "ModifyDeviceFiles: 1\nDeviceFileGID: 44\nDeviceFileMode: 432\n")
	programs := t.TempDir()
	s.write(programs+"/modprobe", "#!/bin/sh\n[ $1 = nvidia-uvm ] && echo '507 nvidia-uvm' >"+s.root+"/proc/devices\n")
	s.do(os.Chmod(programs+"/modprobe", 0o755))
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	defer unix.Umask(unix.Umask(0o077)) // as in the unit of berthd
	if inventory := inventoryOf(t, s.open()); len(inventory.Faults) > 0 {
		t.Errorf("%+v", inventory.Faults)
	}
	for name, want := range map[string]uint64{
		"nvidiactl": unix.Mkdev(195, 255), "nvidia0": unix.Mkdev(195, 0), "nvidia1": unix.Mkdev(195, 1),
		"nvidia-uvm": unix.Mkdev(507, 0), "nvidia-uvm-tools": unix.Mkdev(507, 1),
	} {
		var stat unix.Stat_t
		err := unix.Stat(filepath.Join(s.root, "dev", name), &stat)
		if err != nil || stat.Rdev != want || stat.Mode != unix.S_IFCHR|0o660 || stat.Gid != 44 {
			t.Errorf("%s: %v, device %#x, mode %o, group %d", name, err, stat.Rdev, stat.Mode, stat.Gid)
		}
	}
}

func (s *stubDriver) remove(names ...string) {
	s.t.Helper()
	for _, name := range names {
		s.do(os.Remove(filepath.Join(s.root, name)))
	}
}

func (s *stubDriver) do(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
