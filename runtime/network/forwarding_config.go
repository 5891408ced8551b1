package network

import (
	"os"
	"path/filepath"
	"regexp"
)

// forwardingConfigs are the patterns of the files in which an operator turns on forwarding for every boot.
var forwardingConfigs = []string{
	"etc/sysctl.conf", "etc/sysctl.d/*.conf", "run/sysctl.d/*.conf", "usr/lib/sysctl.d/*.conf",
	"usr/local/lib/sysctl.d/*.conf", "etc/ufw/sysctl.conf",
	"etc/systemd/networkd.conf", "etc/systemd/networkd.conf.d/*.conf", "etc/systemd/network/*.network",
	"etc/network/interfaces", "etc/network/interfaces.d/*", "etc/rc.local",
}

// forwardingSetting matches a line that turns forwarding on and isn't a comment: a sysctl setting, a shell command that
// writes to /proc/sys, or a setting of systemd-networkd.
var forwardingSetting = regexp.MustCompile(`(?m)^[^#;\n]*(` +
	`net[./]ipv4[./](ip_forward|conf[./]all[./]forwarding)[ \t]*=[ \t]*1|` +
	`echo +1 *> */proc/sys/net/ipv4/ip_forward|` +
	`(IPForward|IPv4Forwarding)[ \t]*=[ \t]*(1|yes|true|on|ipv4))`)

// configuresForwarding reports whether the host's own configuration turns forwarding on. root is normally /.
func configuresForwarding(root string) bool {
	for _, pattern := range forwardingConfigs {
		names, _ := filepath.Glob(filepath.Join(root, pattern)) // the patterns are valid
		for _, name := range names {
			text, err := os.ReadFile(name) // #nosec G304 -- the host's configuration
			if err == nil && forwardingSetting.Match(text) {
				return true
			}
		}
	}
	return false
}
