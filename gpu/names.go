package gpu

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// ShortName returns the name by which people address a device: "gpu-1/3" for GPU 3 of the host gpu-1, and "gpu-1/3:0"
// for the first MIG slice of that GPU. onHost has all devices of the host. The result is the UUID if FindOnHost
// wouldn't find the device by its index.
func ShortName(d *Device, host string, onHost []*Device) string {
	index := indexText(d, gpuIndexes(onHost))
	if found := FindOnHost(index, onHost); found == nil || found.UUID != d.UUID {
		return d.UUID
	}
	return host + "/" + index
}

// gpuIndexes returns the indexes of whole GPUs by UUID.
func gpuIndexes(onHost []*Device) map[string]int {
	indexes := map[string]int{}
	for _, d := range onHost {
		if d.Parent == "" {
			indexes[d.UUID] = d.Index
		}
	}
	return indexes
}

func indexText(d *Device, gpuIndexes map[string]int) string {
	if parent, isSlice := gpuIndexes[d.Parent]; isSlice {
		return strconv.Itoa(parent) + ":" + strconv.Itoa(d.Index)
	}
	return strconv.Itoa(d.Index)
}

// FindOnHost returns the device of a host with an index ("3", "3:0") or a PCI address; nil: there is none, or there are
// several. A missing device keeps its last index and address, so a device that the driver lists takes precedence.
func FindOnHost(place string, onHost []*Device) *Device {
	address := canonicalPCIAddress(place)
	indexes := gpuIndexes(onHost)
	var listed, missing []*Device
	for _, d := range onHost {
		hasAddress := address != "" && d.Parent == "" && canonicalPCIAddress(d.PCIBusID) == address
		hasIndex := address == "" && indexText(d, indexes) == place
		switch {
		case !hasAddress && !hasIndex:
		case d.Missing:
			missing = append(missing, d)
		default:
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

// pciAddress matches the forms of the driver (00000000:3B:00.0), of sysfs (0000:3b:00.0), of lspci (3b:00.0) and of the
// driver's lines in the kernel log (0000:3b:00).
var pciAddress = regexp.MustCompile(`^(?:([0-9a-f]{4,8}):([0-9a-f]{2}:[0-9a-f]{2})(?:\.0)?|([0-9a-f]{2}:[0-9a-f]{2})\.0)$`)

// canonicalPCIAddress returns the same text for all forms of an address; empty: the text is no PCI address.
func canonicalPCIAddress(text string) string {
	m := pciAddress.FindStringSubmatch(strings.ToLower(text))
	if m == nil {
		return ""
	}
	return strings.TrimLeft(m[1], "0") + ":" + m[2] + m[3]
}

// NameOn returns the name of a device of a host for messages, such as "GPU 3 of gpu-1
// (A100-SXM4-80GB)".
func (i *Info) NameOn(host string) string {
	if i.Parent != "" { // the index counts the MIG devices of one GPU
		return fmt.Sprintf("%s on %s (%s)", i.UUID, host, i.Type)
	}
	return fmt.Sprintf("GPU %d on %s (%s)", i.Index, host, i.Type)
}
