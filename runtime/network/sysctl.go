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
	const (
		neighborSoftLimit = "net/ipv4/neigh/default/gc_thresh2"
		neighborHardLimit = "net/ipv4/neigh/default/gc_thresh3"
	)

	settings := []struct {
		name, value string
		optional    bool // whether the setting may not exist
	}{
		// Ports published on 127.0.0.1 need the kernel to route loopback traffic to the bridge. Firewall rules block
		// all other traffic between loopback addresses and containers.
		{name: "net/ipv4/conf/" + n.bridge + "/route_localnet", value: "1"},

		// This setting doesn't exist in a kernel without IPv6.
		{name: "net/ipv6/conf/" + n.bridge + "/disable_ipv6", value: "1", optional: true},

		// With the default limits, one container could fill the host's neighbor table. These settings don't exist
		// inside a network namespace.
		{name: neighborSoftLimit, value: strconv.Itoa(sysctlAtLeast(neighborSoftLimit, 1<<15)), optional: true},
		{name: neighborHardLimit, value: strconv.Itoa(sysctlAtLeast(neighborHardLimit, 1<<16)), optional: true},
	}

	for _, s := range settings {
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
func sysctlAtLeast(name string, floor int) int {
	text, err := os.ReadFile("/proc/sys/" + name) // #nosec G304 -- names are ours
	if err != nil {
		return floor
	}
	current, _ := strconv.Atoi(strings.TrimSpace(string(text))) // 0 if it isn't a number
	return max(current, floor)
}
