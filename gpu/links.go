package gpu

import "slices"

// Link describes how two devices in the same host are connected.
type Link struct {
	A      string   `json:"a" cbor:"1,keyasint" doc:"UUID of the first GPU in the pair (ordered by UUID)"`
	B      string   `json:"b" cbor:"2,keyasint"`
	NVLink int      `json:"nvlink" cbor:"3,keyasint" max:"capacity" doc:"number of NVLinks"`
	PCIe   PCIeLink `json:"pcie,omitempty" cbor:"4,keyasint" doc:"PCIe path between the two GPUs, if known"`
}

// PCIeLink describes the PCIe path between two devices, by naming their closest common ancestor in the topology.
type PCIeLink string

// The PCIe links, closest first.
const (
	LinkBoard       PCIeLink = "board"
	LinkSwitch      PCIeLink = "switch"
	LinkMultiSwitch PCIeLink = "multi_switch"
	LinkHostBridge  PCIeLink = "host_bridge"
	LinkCPU         PCIeLink = "cpu"
	LinkSystem      PCIeLink = "system"
)

// PCIeLinks lists all PCIe links, closest first.
func PCIeLinks() []PCIeLink {
	return []PCIeLink{LinkBoard, LinkSwitch, LinkMultiSwitch, LinkHostBridge, LinkCPU, LinkSystem}
}

// Score rates how well two devices are connected: 100 per NVLink, plus 10 (different CPUs) to 60 (same board) for
// PCIe. An unknown PCIe link scores 10 too, and so does the zero Link. See docs/internals/rules/devices.md.
func (l Link) Score() int {
	links := PCIeLinks()
	closeness := 1
	if i := slices.Index(links, l.PCIe); i >= 0 {
		closeness = len(links) - i
	}
	return 100*l.NVLink + 10*closeness
}
