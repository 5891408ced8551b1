package gpufaults

import (
	"path/filepath"
	"syscall"
	"testing"
)

// hardenHost copies the programs in $1 to $2, and restricts the host with the folder $3.
const hardenHost = `
	mkdir "$2/runtime"
	cp "$1"/* "$2"
	for program in containerd containerd-shim-runc-v2 runc; do cp "$(command -v $program)" "$2/runtime"; done
	mkdir -p "$3/run"
	chmod go= "$3"
	chmod -R go= "$2" "$3/run" "$3/data" "$STUB_DIR/lib"
	for dir in "$3/run" "$3/data"; do mount --bind -o nodev,noexec,nosuid "$dir" "$dir"; done
	chgrp video /dev/nvidia*
	chmod 660 /dev/nvidia*`

// TestHardenedHost runs a gang and the test of the GPUs on a host where berth was installed and started with the umask
// 077, where its directories allow no programs and devices, and where only a group may open the GPUs.
func TestHardenedHost(t *testing.T) {
	for _, namespaces := range []string{"require", "off"} {
		t.Run(namespaces, func(t *testing.T) {
			bin := t.TempDir()
			c := newHosts(t, 1, "--isolation-user-namespace", namespaces)
			h := c.first()
			c.mustRun(h.NetworkCommand(t.Context(), "sh", "-euc", hardenHost, "sh", programs, bin, filepath.Dir(h.Data())))
			h.Install(bin)
			defer syscall.Umask(syscall.Umask(0o077))
			c.form()
			c.runProbeJob("berth", `probe libcuda.so.1; cat /etc/hosts /etc/resolv.conf; ls /run/berth
				[ $(stat -c %a $BERTH_RESULTS) = 755 ]; cp /bin/probe $BERTH_RESULTS; $BERTH_RESULTS/probe
				/sbin/ldconfig -p | grep libcuda; ls /etc/ssh; grep 'CapPrm:.0*$' /proc/self/status`, "--gang", "2")
			c.berth("admin", "node", "check", h.Name)
			if open := c.mustRun(h.NetworkCommand(t.Context(), "sh", "-c", "find /dev/nvidia* "+bin+" -perm /007")); open != "" {
				t.Errorf("other users of the host have got access to:\n%s", open)
			}
		})
	}
}
