package gpu

import (
	"fmt"
	"slices"
	"strings"
)

// Select applies the include and exclude lists of UUIDs from the [gpu] section of the node's configuration. It marks a
// device as unusable if the device is in exclude, or if include is non-empty and doesn't contain the device. A GPU's
// UUID also covers its MIG devices. A device that's already unusable keeps its original reason. Unknown UUIDs are
// reported in i.Message.
func (i *Inventory) Select(include, exclude []string) {
	known := map[string]bool{}
	for n := range i.Devices {
		info := &i.Devices[n]
		known[info.UUID] = true
		if info.Unusable != "" {
			continue
		}

		coveredBy := func(uuids []string) bool {
			return slices.Contains(uuids, info.UUID) || (info.Parent != "" && slices.Contains(uuids, info.Parent))
		}
		switch {
		case coveredBy(exclude):
			info.Unusable = "excluded by [gpu] exclude"
		case len(include) > 0 && !coveredBy(include):
			info.Unusable = "not in [gpu] include"
		}
	}

	var unknown []string
	for _, uuid := range slices.Concat(include, exclude) {
		if !known[uuid] && !slices.Contains(unknown, uuid) {
			unknown = append(unknown, uuid)
		}
	}
	if len(unknown) > 0 {
		i.AddMessage(fmt.Sprintf("ignoring unknown GPUs in [gpu] include or exclude: %s", strings.Join(unknown, ", ")))
	}
}
