package state

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"berth/gpu"
	"berth/state/memdb"
)

// DeviceName returns a device's name for messages, such as "GPU 3 on gpu-1 (T4)".
func (v View) DeviceName(d *gpu.Device) string { return deviceName(v.txn, d) }

func deviceName(in memdb.Reader, d *gpu.Device) string {
	node := nodeName(in, d.Node)
	if parent := devices.Get(in, "id", d.Parent); parent != nil && parent.Node == d.Node {
		return fmt.Sprintf("MIG slice %d:%d on %s (%s)", parent.Index, d.Index, node, d.Type)
	}
	return d.NameOn(node)
}

// serials returns the serial numbers of devices, without duplicates. A MIG slice has the serial number of its GPU.
func (t deviceRules) serials(list ...*gpu.Device) []string {
	var serials []string
	for _, d := range list {
		serial := d.Serial
		if parent := devices.Get(t, "id", d.Parent); parent != nil && parent.Node == d.Node {
			serial = parent.Serial
		}

		if serial != "" && !slices.Contains(serials, serial) {
			serials = append(serials, serial)
		}
	}
	return serials
}

// hardwareCommand matches a berth command that a message suggests. Group 1 is the command, and group 2 is the GPU UUID
// or node ID that it acts on.
var hardwareCommand = regexp.MustCompile(`(berth admin (?:device (?:clear|enable|get|repair)|node accept) )([\w-]+)`)

// WithHardwareNames replaces GPU UUIDs and node IDs with names in the commands that a message suggests. Agents and
// package gpu only know the IDs. A GPU's UUID is left as it is if the name would be ambiguous.
func (v View) WithHardwareNames(text string) string { return withHardwareNames(v.txn, text) }

func withHardwareNames(in memdb.Reader, text string) string {
	if !strings.Contains(text, "berth admin ") {
		return text // most messages suggest no command, so skip the costly regexp
	}

	return hardwareCommand.ReplaceAllStringFunc(text, func(match string) string {
		parts := hardwareCommand.FindStringSubmatch(match)
		command := parts[1]
		id := parts[2]
		if strings.HasPrefix(command, "berth admin node ") {
			return command + nodeName(in, id)
		}
		if d := devices.Get(in, "id", id); d != nil {
			return command + d.Ref(nodeName(in, d.Node), devices.Scan(in, "node", d.Node))
		}
		return match
	})
}
