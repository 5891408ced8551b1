package gpu

import "slices"

// PCIeLinks lists all PCIe links, closest first.
func PCIeLinks() []PCIeLink {
	return []PCIeLink{LinkBoard, LinkSwitch, LinkMultiSwitch, LinkHostBridge, LinkCPU, LinkSystem}
}

// Score returns how well two devices are connected (docs/domain.md, topology): 100 per NVLink, plus 10
// (different CPUs) to 60 (same board) for PCIe. An unknown PCIe link and the zero Link get the lowest score.
func (l Link) Score() int {
	links, steps := PCIeLinks(), 1
	if at := slices.Index(links, l.PCIe); at >= 0 {
		steps = len(links) - at
	}
	return 100*l.NVLink + 10*steps
}
