package gpu

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// ShortName returns the name that people use for a device: "gpu-1/3" for GPU 3 on node gpu-1, and "gpu-1/3:0" for that
// GPU's first MIG slice. onNode lists all of the node's devices. If FindOnNode wouldn't resolve the index to d, for
// example because another GPU now has that index, ShortName returns d's UUID instead.
func ShortName(d *Device, node string, onNode []*Device) string {
	index := indexText(d, gpuIndexes(onNode))
	found := FindOnNode(index, onNode)
	if found == nil || found.UUID != d.UUID {
		return d.UUID
	}
	return node + "/" + index
}

// gpuIndexes returns the index of each whole GPU, keyed by UUID.
func gpuIndexes(onNode []*Device) map[string]int {
	indexes := map[string]int{}
	for _, d := range onNode {
		if d.Parent == "" {
			indexes[d.UUID] = d.Index
		}
	}
	return indexes
}

// indexText formats a device's index as "3" for a GPU, or as "3:0" for one of its MIG slices.
func indexText(d *Device, indexByUUID map[string]int) string {
	if parentIndex, isSlice := indexByUUID[d.Parent]; isSlice {
		return strconv.Itoa(parentIndex) + ":" + strconv.Itoa(d.Index)
	}
	return strconv.Itoa(d.Index)
}

// FindOnNode returns the device in onNode with the given index ("3", "3:0") or PCI address, or nil if there isn't
// exactly one. A missing device keeps its last index and address, which another device may now have, so devices that
// the driver still lists take precedence.
func FindOnNode(indexOrAddress string, onNode []*Device) *Device {
	address := canonicalPCIAddress(indexOrAddress)
	indexes := gpuIndexes(onNode)
	matches := func(d *Device) bool {
		if address != "" {
			return d.Parent == "" && canonicalPCIAddress(d.PCIBusID) == address
		}
		return indexText(d, indexes) == indexOrAddress
	}

	var listed, missing []*Device
	for _, d := range onNode {
		if !matches(d) {
			continue
		}
		if d.Missing {
			missing = append(missing, d)
		} else {
			listed = append(listed, d)
		}
	}

	switch {
	case len(listed) == 1:
		return listed[0]
	case len(listed) == 0 && len(missing) == 1:
		return missing[0]
	}
	return nil
}

// pciAddress matches a PCI address as written by the driver (00000000:3B:00.0), sysfs (0000:3b:00.0), lspci (3b:00.0)
// or the driver's kernel log messages (0000:3b:00). Group 1 is the domain. The bus and device are in group 2 if the
// address has a domain, and in group 3 if it doesn't.
var pciAddress = regexp.MustCompile(
	`^(?:([0-9a-f]{4,8}):([0-9a-f]{2}:[0-9a-f]{2})(?:\.0)?|([0-9a-f]{2}:[0-9a-f]{2})\.0)$`)

// canonicalPCIAddress normalizes a PCI address so that all of its forms compare equal.
// It returns "" if text isn't a PCI address.
func canonicalPCIAddress(text string) string {
	m := pciAddress.FindStringSubmatch(strings.ToLower(text))
	if m == nil {
		return ""
	}

	domain := strings.TrimLeft(m[1], "0")
	busAndDevice := m[2] + m[3] // only one of the two matched
	return domain + ":" + busAndDevice
}

// NameOn returns the device's name for use in messages, such as "GPU 3 on gpu-1 (A100-SXM4-80GB)".
func (i *Info) NameOn(node string) string {
	if i.Parent != "" {
		// A MIG device's index is only unique within its GPU.
		return fmt.Sprintf("%s on %s (%s)", i.UUID, node, i.Type)
	}
	return fmt.Sprintf("GPU %d on %s (%s)", i.Index, node, i.Type)
}
