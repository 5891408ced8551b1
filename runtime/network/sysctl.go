package network

import (
	"errors"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// ensureSysctls sets the kernel parameters that the bridge needs, and describes those that it had to change.
func (n *Networks) ensureSysctls() (changed []string, err error) {
	for _, s := range []struct {
		name, value string
		optional    bool
	}{
		{"net/ipv4/ip_forward", "1", false},
		{"net/ipv4/conf/" + n.bridge + "/route_localnet", "1", false},
		{"net/ipv6/conf/" + n.bridge + "/disable_ipv6", "1", true}, // missing in a kernel without IPv6
		// With the usual limits, one container could fill the neighbour table of the host. These
		// settings are missing in a network namespace.
		{"net/ipv4/neigh/default/gc_thresh2", strconv.Itoa(sysctlAtLeast("net/ipv4/neigh/default/gc_thresh2", 1<<15)), true},
		{"net/ipv4/neigh/default/gc_thresh3", strconv.Itoa(sysctlAtLeast("net/ipv4/neigh/default/gc_thresh3", 1<<16)), true},
	} {
		wrote, err := setSysctl(s.name, s.value)
		if s.optional && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return changed, err
		}

		if wrote {
			changed = append(changed, "sysctl "+s.name+" = "+s.value)
		}
	}
	return changed, nil
}

// setSysctl writes value to the named file under /proc/sys, unless it already has that value.
func setSysctl(name, value string) (changed bool, err error) {
	path := "/proc/sys/" + name
	old, err := os.ReadFile(path) // #nosec G304 -- names are ours
	if err != nil {
		return false, err
	}
	if string(old) == value+"\n" {
		return false, nil
	}
	return true, os.WriteFile(path, []byte(value), 0o644) // #nosec G306 -- a kernel setting
}

// sysctlAtLeast returns the value of a kernel setting, or floor if the setting is lower or can't be read.
func sysctlAtLeast(name string, least int) int {
	text, _ := os.ReadFile("/proc/sys/" + name) // #nosec G304 -- names are ours
	now, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return max(now, least)
}
