package doctor

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/internal/message"
	"berth/model"
	"berth/test/support/tier"
)

const debianTeam = "Debian Go Packaging Team <team+pkg-go@tracker.debian.org>"

func checksByName(t *testing.T, checks []model.Check) map[string]model.Check {
	t.Helper()
	all := map[string]model.Check{}
	for _, c := range checks {
		if _, twice := all[c.Name]; twice {
			t.Errorf("two checks are called %s", c.Name)
		}
		if c.Message == "" || strings.Contains(c.Message, "%!") || strings.Contains(c.Fix, "%!") {
			t.Errorf("a check without a proper message: %+v", c)
		}
		all[c.Name] = c
	}
	return all
}

func TestHealthy(t *testing.T) {
	tier.Gate(t)
	m := healthy()
	checks := checksByName(t, Check(t.Context(), m.host(t), m.options))
	for _, c := range checks {
		if c.Status != model.CheckOK || c.Fix != "" {
			t.Errorf("%+v", c)
		}
	}
	want := strings.Fields(`berthd cgroups clock containerd containerd-cves containerd-version control-socket
		disk-backups disk-data disk-data-type disk-images disk-images-type e2fsprogs firewall-tools forwarding fsync guard kernel kernel-features
		loop-devices memory mount-namespace nvidia-devices nvidia-driver nvidia-health nvidia-kernel-log nvidia-libcuda nvidia-libnvidia-ml
		nvidia-persistence nvidia-toolkit nvidia-toolkit-cves open-files root runc runc-cves security-module subnet unit unit-mounts`)
	if diff := cmp.Diff(want, slices.Sorted(maps.Keys(checks))); diff != "" {
		t.Errorf("checks: %s", diff)
	}
}

// TestJudgements: each case changes one thing of a healthy machine. All other checks stay ok.
func TestJudgements(t *testing.T) {
	tier.Gate(t)
	const ok, warn, fail = model.CheckOK, model.CheckWarn, model.CheckFail
	type want struct {
		status model.CheckStatus
		says   string // a part of the message or the fix
	}
	file := func(name, text string) func(*machine) {
		return func(m *machine) { m.files[name] = text }
	}
	without := func(prefixes ...string) func(*machine) { return func(m *machine) { m.remove(prefixes...) } }
	answer := func(command, text string) func(*machine) {
		return func(m *machine) { m.answers[command] = text }
	}
	disk := func(dir string, change func(*Filesystem)) func(*machine) {
		return func(m *machine) {
			fs := m.disks[""]
			change(&fs)
			m.files[dir+"/empty"] = ""
			m.disks[dir] = fs
		}
	}
	unit := func(line string) func(*machine) { return answer("systemctl show", unitText+"\n"+line) }
	socket := func(mode os.FileMode, group int) func(*machine) {
		return func(m *machine) { m.sockets["/run/berth/berth.sock"], m.group = mode, group }
	}
	guard := func(g Guard, err error) func(*machine) {
		return func(m *machine) { m.options.Guard = func(context.Context) (Guard, error) { return g, err } }
	}
	daemon := func(d Daemon, err error) func(*machine) {
		return func(m *machine) { m.options.Daemon = func(context.Context) (Daemon, error) { return d, err } }
	}
	v1 := func(text string, mounted ...string) func(*machine) {
		return func(m *machine) {
			m.remove("/sys/fs/cgroup")
			m.files["/proc/cgroups"] = text
			for _, name := range mounted {
				m.files["/sys/fs/cgroup/"+name+"/tasks"] = ""
			}
		}
	}
	const v1All = "#subsys_name\thierarchy\tnum_cgroups\tenabled\ncpu 1 1 1\ncpuacct 1 1 1\nmemory 4 1 1\npids 8 1 1\ndevices 5 1 1\nfreezer 6 1 1\n"
	refused := errors.New("connection refused")

	cases := map[string]struct {
		change func(*machine)
		want   map[string]want
	}{
		"old kernel": {file("/proc/sys/kernel/osrelease", "4.19.0-27-amd64"),
			map[string]want{"kernel": {fail, "minimum 5.4"}, "disk-backups": {warn, "stopped"}, "kernel-features": {warn, "can't check for"}}},
		"untested kernel": {func(m *machine) {
			m.remove("/lib/modules", "/boot")
			m.files["/proc/sys/kernel/osrelease"] = "5.4.0-216-generic"
		}, map[string]want{"kernel": {warn, "untested (5.10"}, "disk-backups": {warn, "stopped"}, "kernel-features": {warn, "loop, bridge, veth, nf_tables"}}},
		"unknown kernel": {without("/proc/sys/kernel"),
			map[string]want{"kernel": {warn, "can't parse kernel version"}, "disk-backups": {warn, "stopped"}, "kernel-features": {warn, "can't check for"}}},
		"no veth": {func(m *machine) {
			m.files["/lib/modules/"+kernelOf+"/modules.dep"] = "a/loop.ko:\nb/nf-tables.ko.zst: c.ko\n"
			m.files["/boot/config-"+kernelOf] = "x\nCONFIG_CGROUP_BPF=y\n# CONFIG_VETH is not set"
		}, map[string]want{"kernel-features": {fail, "missing veth (container networking"}}},
		"no loop devices": {without("/dev/loop-control"), map[string]want{"loop-devices": {fail, "modprobe loop"}}},
		"no BTF":          {without("/sys/kernel/btf/vmlinux"), map[string]want{"disk-backups": {warn, "only backed up while their instance is stopped"}}},
		"v2 no memory":    {file("/sys/fs/cgroup/cgroup.controllers", "cpu pids"), map[string]want{"cgroups": {fail, "v2 is missing memory\n"}}},
		"v2 no BPF":       {file("/boot/config-"+kernelOf, "x\nCONFIG_NET=y"), map[string]want{"cgroups": {fail, "CONFIG_CGROUP_BPF"}}},
		"v1":              {v1(v1All, "cpu", "cpuacct", "memory", "pids", "devices", "freezer"), map[string]want{"cgroups": {ok, "v1 with"}}},
		"v1 memory is off": {v1(strings.Replace(v1All, "memory 4 1 1", "memory 4 1 0", 1), "cpu", "cpuacct", "memory",
			"pids", "devices"), map[string]want{"cgroups": {fail, "missing memory, freezer (not mounted)\n"}}},
		"SELinux": {file("/sys/fs/selinux/enforce", "1"), map[string]want{"security-module": {ok, "doesn't confine"}}},
		"SELinux, wrong label": {func(m *machine) {
			m.files["/sys/fs/selinux/enforce"] = "1"
			m.selinuxType = "lib_t"
		}, map[string]want{"security-module": {warn, "restorecon -RF /usr/libexec/berth"}}},
		"no AppArmor tools": {without("/usr/bin/apparmor_parser"), map[string]want{"security-module": {warn, "install apparmor"}}},
		"no AppArmor profile": {file("/sys/kernel/security/apparmor/profiles", "docker-default (enforce)"),
			map[string]want{"security-module": {warn, "isn't enforcing"}}},
		"permissive": {func(m *machine) {
			m.remove("/sys/module/apparmor")
			m.files["/sys/fs/selinux/enforce"] = "0"
		}, map[string]want{"security-module": {ok, "permissive"}}},
		"few files": {file("/proc/7/limits", "Max open files 1024 4096 files"), map[string]want{"open-files": {warn, "limit for berthd is 4096"}}},
		"stale lock": {func(m *machine) {
			m.files["/proc/7/comm"], m.files["/proc/self/limits"] = "bash", "Max open files 1024 524288 files"
			m.links["/proc/7/ns/mnt"] = "mnt:[2]"
		}, map[string]want{"open-files": {ok, "the current user"}, "mount-namespace": {}}},

		"no containerd at all": {without("/usr/libexec/berth", "/var/lib/berth/containerd.json"),
			map[string]want{"containerd": {fail, "reinstall the berth package"},
				"containerd-version": {}, "containerd-cves": {}, "runc": {fail, "reinstall"}, "runc-cves": {}}},
		"none runs": {without("/var/lib/berth/containerd.json"), map[string]want{"containerd": {ok, "berthd will start /usr/libexec/berth/containerd"}}},
		"the chosen one is down": {func(m *machine) { m.useHostContainerd(); m.hello[hostContainerd] = refused },
			map[string]want{"containerd": {fail, "external containerd isn't responding"}}},
		"our own is down": {func(m *machine) { m.hello[ownContainerd] = refused }, map[string]want{"containerd": {warn, "/var/lib/berth/containerd/containerd.log"}}},
		"old containerd": {func(m *machine) {
			m.useHostContainerd()
			m.answers["containerd --version"] = "containerd github.com/containerd/containerd 1.6.20 abc"
		}, map[string]want{"containerd-version": {fail, "requires 2.0.0"}, "containerd-cves": {}}},
		"broken containerd": {answer("containerd --version", "!exec format error"),
			map[string]want{"containerd-version": {fail, "exec format error"}, "containerd-cves": {}}},
		"chatty containerd": {answer("containerd --version", "hello"), map[string]want{"containerd-version": {warn, `--version: "hello"`}, "containerd-cves": {}}},
		"containerd's holes": {answer("containerd --version", "containerd github.com/containerd/containerd/v2 v2.1.4 abc"),
			map[string]want{"containerd-cves": {warn,
				"CVE-2024-25621 (containerd's directories are accessible to other local users; fixed in 1.7.29, 2.0.7, 2.1.5, 2.2.0)"}}},
		"no runc":      {without("/usr/libexec/berth/runc"), map[string]want{"runc": {fail, "make build"}, "runc-cves": {}}},
		"runc's holes": {answer("runc --version", "runc version 1.1.11"), map[string]want{"runc-cves": {warn, "CVE-2024-21626"}}},
		"Debian's runc, mended": {func(m *machine) {
			m.answers["runc --version"] = "runc version 1.1.13+ds1"
			m.debian("runc", "1.1.13+ds1-1", debianTeam, "* CVE-2024-45310\n* CVE-2025-31133, CVE-2025-52565 CVE-2025-52881\n * Fix CVE-2026-41579")
		}, map[string]want{"runc-cves": {ok, "package runc 1.1.13+ds1-1 has no known vulnerabilities (its changelog lists 5 as patched"}}},
		"Debian's runc, one left": {func(m *machine) {
			m.answers["runc --version"] = "runc version 1.1.13+ds1"
			m.debian("runc", "1.1.13+ds1-1", debianTeam, "CVE-2024-45310 CVE-2025-31133 CVE-2025-52565 CVE-2026-41579")
		}, map[string]want{"runc-cves": {warn, "https://security-tracker.debian.org/tracker/CVE-2025-52881"}}},
		"Ubuntu's runc without its changelog": {func(m *machine) {
			m.answers["runc --version"] = "runc version 1.3.3"
			m.debian("runc", "1.3.3-0ubuntu1", "Ubuntu Developers <ubuntu-devel-discuss@lists.ubuntu.com>", "")
		}, map[string]want{"runc-cves": {warn, "https://ubuntu.com/security/CVE-2026-41579"}}},
		"Docker's runc isn't backported": {func(m *machine) {
			m.answers["runc --version"] = "runc version 1.3.3"
			m.debian("runc", "1.3.3-1", "Containerd team <help@containerd.io>", "CVE-2026-41579")
		}, map[string]want{"runc-cves": {warn, "upgrade to a patched version"}}},
		"no toolkit": {without("/usr/bin/nvidia-ctk"), map[string]want{"nvidia-toolkit": {}, "nvidia-toolkit-cves": {}}},
		"toolkit's holes": {answer("nvidia-ctk --version", "NVIDIA Container Toolkit CLI version 1.17.4"),
			map[string]want{"nvidia-toolkit-cves": {warn, "CVE-2025-23266"}}},
		"no e2fsck": {without("/usr/bin/e2fsck", "/usr/bin/resize2fs"), map[string]want{"e2fsprogs": {fail, "missing e2fsck, resize2fs"}}},

		"no nft":         {without("/usr/bin/nft"), map[string]want{"firewall-tools": {fail, "apt install nftables"}}},
		"nft is refused": {answer("nft -c", "!Could not process rule: No such file or directory"), map[string]want{"firewall-tools": {fail, "Could not process rule"}}},
		"no nft_connlimit": {answer("nft --check", "!Could not process rule: No such file or directory"),
			map[string]want{"firewall-tools": {warn, "doesn't support connection limits"}}},
		"iptables fails": {answer("iptables -w", "!can't initialize iptables table"), map[string]want{"firewall-tools": {fail, "iptables failed"}}},
		"forwarding was turned off under berthd": {func(m *machine) {
			m.files["/proc/sys/net/ipv4/ip_forward"] = "0"
			m.files["/proc/sys/net/ipv4/conf/berth0/forwarding"] = "0"
		}, map[string]want{"forwarding": {warn, "containers have no network"}}},
		"forwarding is off": {file("/proc/sys/net/ipv4/ip_forward", "0"), map[string]want{"forwarding": {ok, "berthd will enable it"}}},
		"subnet is taken": {file("/proc/net/route", "Iface\ntun0\t0000590A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0"),
			map[string]want{"subnet": {fail, "route to 10.89.0.0/24 on tun0"}}},
		"berthd chooses": {func(m *machine) { m.options.Subnet = netip.Prefix{} }, map[string]want{"subnet": {ok, "berthd picks"}}},
		"another subnet": {func(m *machine) {
			m.options.Subnet = netip.MustParsePrefix("192.0.2.128/25")
		}, map[string]want{"subnet": {fail, "192.0.2.0/24 on eth0"}}},

		"no GPU": {without("/proc/driver/nvidia", "/dev/nvidia", library),
			map[string]want{"nvidia-driver": {ok, "no NVIDIA GPU"}, "nvidia-devices": {}, "nvidia-libcuda": {},
				"nvidia-libnvidia-ml": {}, "nvidia-persistence": {}, "nvidia-kernel-log": {}, "nvidia-health": {}}},
		"GPU without driver": {func(m *machine) { m.remove("/proc/driver/nvidia"); pci(m) },
			map[string]want{"nvidia-driver": {warn, "1 NVIDIA GPU, but no driver"}, "nvidia-devices": {},
				"nvidia-libcuda": {}, "nvidia-libnvidia-ml": {}, "nvidia-persistence": {}, "nvidia-kernel-log": {}, "nvidia-health": {}}},
		"nouveau": {func(m *machine) { m.remove("/proc/driver/nvidia"); pci(m); m.files["/sys/module/nouveau/refcnt"] = "1" },
			map[string]want{"nvidia-driver": {warn, "nouveau"}, "nvidia-devices": {}, "nvidia-libcuda": {},
				"nvidia-libnvidia-ml": {}, "nvidia-persistence": {}, "nvidia-kernel-log": {}, "nvidia-health": {}}},
		"open kernel module": {file("/proc/driver/nvidia/version", "NVRM version: NVIDIA UNIX Open Kernel Module for x86_64  535.129.03  Release Build"), nil},
		"upgraded under it": {func(m *machine) {
			m.remove(library + "libcuda.so.5")
			m.files[library+"libcuda.so.550.54.14"] = ""
		}, map[string]want{"nvidia-libcuda": {fail, "reboot required: driver 535.129.03 is loaded, but libcuda is version 550.54.14"}}},
		"no libnvidia-ml": {without(library + "libnvidia-ml"), map[string]want{"nvidia-libnvidia-ml": {fail, "libnvidia-ml1"}}},
		"no link":         {without(library + "libcuda.so.1"), map[string]want{"nvidia-libcuda": {fail, "ldconfig"}}},
		"link only":       {without(library + "libcuda.so.5"), map[string]want{"nvidia-libcuda": {warn, "can't determine the version of libcuda.so.1"}}},
		"no kernel log":   {without("/dev/kmsg"), map[string]want{"nvidia-kernel-log": {warn, "/dev/kmsg doesn't exist"}}},
		"no CAP_SYSLOG":   {file("/proc/7/status", "CapEff:\t0000000000200000\n"), map[string]want{"nvidia-kernel-log": {warn, "without CAP_SYSLOG"}}},
		"a log for everybody": {func(m *machine) {
			m.files["/proc/7/status"], m.files["/proc/sys/kernel/dmesg_restrict"] = "CapEff:\t0\n", "0\n"
		}, nil},
		"fault of a GPU": {answer("berthd check-gpus", `[{"name":"nvidia-health","status":"fail","message":"GPU 1: no fabric"}]`),
			map[string]want{"nvidia-health": {fail, "no fabric"}}},
		"the driver hangs":  {answer("berthd check-gpus", "!berthd doesn't end"), map[string]want{"nvidia-health": {warn, "can't check GPU health: berthd doesn't end"}}},
		"no program berthd": {without("/usr/bin/berthd"), map[string]want{"nvidia-health": {warn, "requires berthd"}}},
		"no nvidia-uvm":     {without("/dev/nvidia-uvm"), map[string]want{"nvidia-devices": {warn, "nvidia-modprobe -c 0 -u"}}},
		"no node of a GPU":  {without("/dev/nvidia1"), map[string]want{"nvidia-devices": {fail, "missing device nodes: /dev/nvidia1"}}},
		"a file as a node":  {file("/dev/nvidiactl", "text"), map[string]want{"nvidia-devices": {fail, "missing device nodes: /dev/nvidiactl"}}},
		"an outdated node":  {file("/proc/devices", "235 nvidia-uvm"), map[string]want{"nvidia-devices": {fail, "507, but the loaded module uses 235"}}},
		"no persistence mode": {func(m *machine) {
			m.remove("/run/nvidia-persistenced")
			m.files["/usr/bin/nvidia-smi"] = ""
			m.answers["nvidia-smi"] = "Enabled\nDisabled\n"
		},
			map[string]want{"nvidia-persistence": {ok, "enable --now nvidia-persistenced"}}},
		"set by nvidia-smi": {func(m *machine) {
			m.remove("/run/nvidia-persistenced")
			m.files["/usr/bin/nvidia-smi"] = ""
			m.answers["nvidia-smi"] = "Enabled\n"
		}, nil},
		"libraries of Debian": {func(m *machine) { moveLibraries(m, library+"nvidia/current/") }, nil},
		"links to libraries elsewhere": {func(m *machine) {
			moveLibraries(m, "/usr/local/nvidia/lib64/")
			for _, name := range []string{"libcuda", "libnvidia-ml"} {
				m.links[library+name+".so.1"] = "../../local/nvidia/lib64/" + name + ".so.535.129.03"
			}
		}, nil},
		"libraries of Red Hat": {func(m *machine) { moveLibraries(m, "/usr/lib64/") }, nil},

		"disk is full": {disk("/var/lib/berth", func(fs *Filesystem) { fs.Free = 100 * mib }), map[string]want{"disk-data": {fail, "100 MiB of 500 GiB"}}},
		"below the reserve": {disk("/var/lib/berth", func(fs *Filesystem) { fs.Free = 5 * gib }),
			map[string]want{"disk-data": {warn, "no storage can be allocated"}}},
		"above high water": {disk("/var/lib/berth/containerd/root", func(fs *Filesystem) { fs.Free = 60 * gib }), map[string]want{"disk-images": {warn, "85%"}}},
		"few inodes": {disk("/var/lib/berth/containerd/root", func(fs *Filesystem) { fs.FreeInodes = 50 }),
			map[string]want{"disk-images": {warn, "950 of 1000 inodes"}}},
		"no inodes": {disk("/var/lib/berth/containerd/root", func(fs *Filesystem) { fs.FreeInodes = 0 }),
			map[string]want{"disk-images": {fail, "out of inodes"}}},
		"no limit of inodes": {disk("/var/lib/berth/containerd/root", func(fs *Filesystem) { fs.Inodes, fs.FreeInodes = 0, 0 }), nil},
		"Raft on NFS":        {disk("/var/lib/berth", func(fs *Filesystem) { fs.Type = "nfs" }), map[string]want{"disk-data-type": {warn, "local disk"}}},
		"Raft on overlay": {disk("/var/lib/berth", func(fs *Filesystem) { fs.Type = "overlay" }),
			map[string]want{"disk-data-type": {warn, "lost if berthd's container is removed"}}},
		"Raft on tmpfs": {disk("/var/lib/berth", func(fs *Filesystem) { fs.Type = "tmpfs" }), map[string]want{"disk-data-type": {warn, "lost on reboot"}}},
		"Raft on Btrfs": {disk("/var/lib/berth", func(fs *Filesystem) { fs.Type = "btrfs" }), map[string]want{"disk-data-type": {ok, "can't reserve space"}}},
		"images on overlay": {disk("/var/lib/berth/containerd/root", func(fs *Filesystem) { fs.Type = "overlay" }),
			map[string]want{"disk-images-type": {fail, "doesn't support container layers"}}},
		"slow disk":         {func(m *machine) { m.fsync = 21 * time.Millisecond }, map[string]want{"fsync": {warn, "21ms"}}},
		"little memory":     {file("/proc/meminfo", "MemTotal: 1000000 kB\nMemAvailable: 900000 kB"), map[string]want{"memory": {warn, "976.6 MiB of memory"}}},
		"memory is used up": {file("/proc/meminfo", "MemTotal: 131072000 kB\nMemAvailable: 1000000 kB"), map[string]want{"memory": {warn, "976.6 MiB of 125 GiB"}}},
		"no meminfo":        {without("/proc/meminfo"), map[string]want{"memory": {warn, "can't determine"}}},
		"clock is unset":    {func(m *machine) { m.clock.Now = time.Unix(0, 0) }, map[string]want{"clock": {fail, "reads 1970"}}},
		"clock runs free":   {func(m *machine) { m.clock = Clock{MaxError: maxClockError + 1} }, map[string]want{"clock": {warn, "isn't synchronized"}}},

		"no systemd":         {without("/run/systemd"), map[string]want{"unit": {ok, "systemd isn't running"}, "unit-mounts": {}}},
		"no unit":            {answer("systemctl show", "LoadState=not-found"), map[string]want{"unit": {warn, "berthd.service isn't loaded"}, "unit-mounts": {}}},
		"unit failed":        {unit("ActiveState=failed\nResult=exit-code"), map[string]want{"unit": {fail, "failed (exit-code)"}}},
		"unit starts":        {unit("ActiveState=activating\nSubState=start"), nil},
		"unit is stopped":    {unit("ActiveState=inactive"), map[string]want{"unit": {warn, "inactive"}}},
		"unit isn't enabled": {unit("UnitFileState=disabled"), map[string]want{"unit": {warn, "systemctl enable berthd"}}},
		"systemctl hangs":    {answer("systemctl show", "!systemctl doesn't end"), map[string]want{"unit": {warn, "doesn't end"}, "unit-mounts": {}}},
		"hardened by a drop-in": {unit("PrivateTmp=yes\nProtectSystem=strict\nDropInPaths=/etc/systemd/system/berthd.service.d/hard.conf"),
			map[string]want{"unit-mounts": {fail, "PrivateTmp=yes, ProtectSystem=strict"}}},
		"the drop-in is named": {unit("ReadOnlyPaths=/usr\nDropInPaths=/etc/x.conf"),
			map[string]want{"unit-mounts": {fail, "berthd.service /etc/x.conf, then systemctl daemon-reload"}}},
		"kills its control group":  {unit("KillMode=control-group"), map[string]want{"unit-kill-mode": {fail, "KillMode is control-group"}}},
		"own mounts":               {func(m *machine) { m.links["/proc/7/ns/mnt"] = "mnt:[2]" }, map[string]want{"mount-namespace": {fail, "pid 7"}}},
		"mounts unknown":           {func(m *machine) { delete(m.links, "/proc/7/ns/mnt") }, map[string]want{"mount-namespace": {warn, "can't determine"}}},
		"socket for everyone":      {socket(0o666, 777), map[string]want{"control-socket": {fail, "any user on this node can get root access"}}},
		"socket of another group":  {socket(0o660, 778), map[string]want{"control-socket": {warn, "group lab instead of berth"}}},
		"socket of a nameless one": {socket(0o660, 9999), map[string]want{"control-socket": {warn, "group 9999"}}},
		"socket of the group":      {nil, map[string]want{"control-socket": {ok, "members: alice, bob"}}},
		"socket for root":          {socket(0o600, 0), map[string]want{"control-socket": {ok, "only accessible to its owner"}}},
		"a file in its place": {func(m *machine) {
			m.sockets = nil
			m.files["/run/berth/berth.sock"] = ""
		}, map[string]want{"control-socket": {fail, "isn't a socket"}}},
		"berthd doesn't run":    {func(m *machine) { m.sockets = nil }, map[string]want{"berthd": {warn, "isn't running"}, "control-socket": {}}},
		"berthd doesn't answer": {daemon(Daemon{}, refused), map[string]want{"berthd": {fail, "connection refused"}}},
		"data from before a recovery": {func(m *machine) {
			m.files["/var/lib/berth/cluster.json"] = `{"successor":{"reason":"it stopped for good: run berthd rejoin"}}`
			m.sockets = nil
		}, map[string]want{"berthd": {fail, "can't start: it stopped for good: run berthd rejoin"}, "control-socket": {}}},
		"the same behind systemd's socket": {func(m *machine) {
			m.files["/var/lib/berth/cluster.json"] = `{"successor":{"reason":"it stopped for good: run berthd rejoin"}}`
			daemon(Daemon{}, refused)(m)
		}, map[string]want{"berthd": {fail, "can't start: it stopped for good: run berthd rejoin"}}},
		"node isn't ready": {daemon(Daemon{Version: "1.0", Node: "host1", Reason: "runtime_unavailable",
			Message: "containerd is down"}, nil), map[string]want{"berthd": {fail, "(runtime unavailable): containerd is down"}}},
		"no DNS": {daemon(Daemon{Version: "1.0", Node: "host1", Ready: true,
			DNSProblem: message.New("names aren't resolved").Advise("set dns")}, nil), map[string]want{"dns": {warn, "names aren't resolved"}}},
		"a faster interface": {
			daemon(Daemon{Version: "1.0", IsWorker: true, GangNetworkProblem: message.New("ib0 is faster").Advise("set gang_address")}, nil),
			map[string]want{"gang-network": {warn, "ib0 is faster"}}},
		"a worker": {daemon(Daemon{Version: "1.0", IsWorker: true}, nil), map[string]want{"berthd": {ok, "connected to a server"}}},
		"a worker without servers": {daemon(Daemon{Version: "1.0", IsWorker: true, Message: "no server can be reached"}, nil),
			map[string]want{"berthd": {fail, "no server can be reached"}}},
		"node isn't known": {daemon(Daemon{Version: "1.0"}, nil), map[string]want{"berthd": {warn, "hasn't registered"}}},
		"a share isn't mounted": {daemon(Daemon{Version: "1.0", Node: "host1", Ready: true,
			Shares: []model.Share{{Name: "nfs", Path: "/mnt/nfs", Problem: "its directory is empty"}}}, nil),
			map[string]want{"share-nfs": {warn, "share nfs (/mnt/nfs): its directory is empty"}}},
		"no guard":            {guard(Guard{}, errors.New("refused")), map[string]want{"guard": {fail, "isn't responding"}}},
		"a guard in the open": {guard(Guard{MissingProtection: []string{"no lock"}}, nil), map[string]want{"guard": {warn, "no lock"}}},
		"damaged deadlines":   {guard(Guard{Damaged: 2}, nil), map[string]want{"guard": {warn, "can't read 2 saved"}}},
		"a guard with errors": {guard(Guard{Error: "disk full"}, nil), map[string]want{"guard": {warn, "disk full"}}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			m := healthy()
			if c.change != nil {
				c.change(m)
			}
			host := m.host(t)
			checks := checksByName(t, Check(t.Context(), host, m.options))
			wantInStatus(t, checks, append(Warnings(t.Context(), host, m.options, Cheap), Warnings(t.Context(), host, m.options, Expensive)...))
			for name, want := range c.want {
				got, there := checks[name]
				if want == struct {
					status model.CheckStatus
					says   string
				}{} {
					if there {
						t.Errorf("%s is judged: %+v", name, got)
					}
					continue
				}
				if got.Status != want.status || !strings.Contains(got.Message+"\n"+got.Fix, want.says) {
					t.Errorf("%s: %+v, want %s with %q", name, got, want.status, want.says)
				}
				delete(checks, name)
			}
			for _, got := range checks {
				if got.Status != ok {
					t.Errorf("also: %+v", got)
				}
			}
		})
	}
}

// knownToCluster has the checks that berthd doesn't run, because the cluster knows their findings from the node's
// reports. Each value has the codes of the warnings in berth status.
var knownToCluster = map[string]string{
	"berthd": "node_unreachable, node_not_ready, hardware_waiting", "containerd": "node_not_ready", "dns": "dns",
	"gang-network": "gang_network", "share": "share_unavailable", "nvidia-health": "gpu_driver", "gpu": "device_unusable, device_notice",
}

// wantInStatus checks that berth status gets each finding of berth admin doctor with its fix, and nothing else.
func wantInStatus(t *testing.T, checks map[string]model.Check, warnings []model.StatusWarning) {
	t.Helper()
	for _, w := range warnings {
		if c := checks[w.Reason]; c.Status == model.CheckOK || !strings.HasPrefix(w.Message, c.Message) || !strings.HasSuffix(w.Message, c.Fix) {
			t.Errorf("berth status says %+v, and berth admin doctor %+v", w, c)
		}
	}
	has := func(name string) bool {
		return slices.ContainsFunc(warnings, func(w model.StatusWarning) bool { return w.Reason == name })
	}
	for name, c := range checks {
		kind, _, _ := strings.Cut(name, "-")
		known := knownToCluster[name] != "" || (kind == "share" || kind == "gpu") && knownToCluster[kind] != ""
		sameDisk := name == "disk-images" && has("disk-data")
		if c.Status != model.CheckOK && !known && !sameDisk && !has(name) {
			t.Errorf("berth status lacks %+v", c)
		}
	}
}

func pci(m *machine) {
	m.files["/sys/bus/pci/devices/0000:07:00.0/vendor"], m.files["/sys/bus/pci/devices/0000:07:00.0/class"] = "0x10de", "0x030200"
	m.files["/sys/bus/pci/devices/0000:07:00.1/vendor"], m.files["/sys/bus/pci/devices/0000:07:00.1/class"] = "0x10de", "0x040300"
	m.files["/sys/bus/pci/devices/0000:00:02.0/vendor"], m.files["/sys/bus/pci/devices/0000:00:02.0/class"] = "0x8086", "0x030000"
}

func moveLibraries(m *machine, dir string) {
	for name := range maps.Clone(m.files) {
		if rest, ok := strings.CutPrefix(name, library); ok {
			delete(m.files, name)
			m.files[dir+rest] = ""
		}
	}
}

// TestWithoutRoot: a user other than root learns which checks were skipped, and gets no failure for
// a check that needs root.
func TestWithoutRoot(t *testing.T) {
	tier.Gate(t)
	m := healthy()
	m.uid = 1000
	m.hello[hostContainerd] = errors.New("permission denied")
	m.answers["nft -c"] = "!Operation not permitted"
	checks := checksByName(t, Check(t.Context(), m.host(t), m.options))
	for _, name := range []string{"root", "containerd", "firewall-tools", "fsync", "guard", "nvidia-health"} {
		if c := checks[name]; c.Status != model.CheckWarn || !strings.Contains(c.Message, "root") || c.Fix != runAsRootFix {
			t.Errorf("%s: %+v", name, c)
		}
		delete(checks, name)
	}
	for _, c := range checks {
		if c.Status != model.CheckOK {
			t.Errorf("%+v", c)
		}
	}
}

// TestDaemonOfAnotherUser: a daemon that this user can't reach isn't reported as down.
func TestDaemonOfAnotherUser(t *testing.T) {
	tier.Gate(t)
	for name, change := range map[string]func(*machine){
		"hidden": func(m *machine) { m.sockets = nil },
		"denied": func(m *machine) {
			m.options.Daemon = func(context.Context) (Daemon, error) { return Daemon{}, errors.New("permission denied") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := healthy()
			m.uid = 1000
			change(m)
			if c := checksByName(t, Check(t.Context(), m.host(t), m.options))["berthd"]; c.Status != model.CheckWarn || c.Fix != runAsRootFix {
				t.Errorf("%+v", c)
			}
		})
	}
}
