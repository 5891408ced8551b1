package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"berth/model"
	"berth/test/support/tier"
)

// alarms returns the names of the checks that berth status shows as a warning or an error.
func (m *machine) alarms(t *testing.T) string {
	var names []string
	host := m.host(t)
	for _, w := range slices.Concat(Warnings(t.Context(), host, m.options, Cheap), Warnings(t.Context(), host, m.options, Expensive)) {
		if w.Severity != model.SeverityInfo {
			names = append(names, w.Reason)
		}
	}
	return strings.Join(names, " ")
}

func TestCommonHostsRaiseNoAlarm(t *testing.T) {
	tier.Gate(t)
	for name, change := range map[string]func(*machine){
		"workstation with Docker, berthd started by hand": func(m *machine) {
			m.answers["systemctl show"], m.answers["nvidia-ctk --version"] = "LoadState=not-found", "NVIDIA Container Toolkit CLI version 1.17.4"
		},
		"Fedora": func(m *machine) {
			m.files["/sys/fs/selinux/enforce"], m.disks[""] = "1", Filesystem{Type: "btrfs", Size: 500 * gib, Free: 400 * gib}
		},
		"cloud machine after its boot": func(m *machine) {
			m.remove("/run/nvidia-persistenced")
			m.files["/proc/uptime"], m.clock = "599.99 1000.00", Clock{MaxError: 16 * time.Second}
		},
		"chrony without rtcsync": func(m *machine) { m.clock = Clock{MaxError: maxClockError} },
		"busy DGX": func(m *machine) {
			m.files["/proc/meminfo"] = "MemTotal: 2113000000 kB\nMemAvailable: 60000000 kB"
			m.disks[""] = Filesystem{Type: "ext4", Size: 28000 * gib, Free: 3000 * gib}
		},
		"GPU for virtual machines": func(m *machine) {
			m.remove("/proc/driver/nvidia")
			pci(m)
			m.files["/sys/bus/pci/drivers/vfio-pci/0000:07:00.0"] = ""
		},
	} {
		m := healthy()
		change(m)
		if alarms := m.alarms(t); alarms != "" {
			t.Errorf("%s: %s", name, alarms)
		}
	}
}

func TestEachFullDiskGetsOneWarning(t *testing.T) {
	tier.Gate(t)
	for device, want := range map[uint64]string{1: "disk-data", 2: "disk-data disk-images"} {
		m := healthy()
		m.disks[""] = Filesystem{Device: 1, Type: "ext4", Size: 500 * gib}
		m.disks["/var/lib/berth/containerd/root"] = Filesystem{Device: device, Type: "ext4", Size: 500 * gib}
		if got := m.alarms(t); got != want {
			t.Errorf("images on device %d: %q, want %q", device, got, want)
		}
	}
}

func TestWSL(t *testing.T) {
	tier.Gate(t)
	for file, text := range map[string]string{"/proc/sys/kernel/osrelease": "5.15.167.4-microsoft-standard-WSL2", "/dev/dxg": "", "/run/WSL/1_interop": ""} {
		m := healthy()
		m.remove("/proc/driver/nvidia")
		m.files[file] = text
		checks := checksByName(t, Check(t.Context(), m.host(t), m.options))
		if c := checks["kernel"]; c.Status != model.CheckFail || !strings.Contains(c.Message, "WSL2 isn't supported") || checks["nvidia-driver"].Name != "" {
			t.Errorf("%s: %+v, %+v", file, c, checks["nvidia-driver"])
		}
	}
}
