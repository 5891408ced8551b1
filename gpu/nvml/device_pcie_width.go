package nvml

import (
	"os"
	"strconv"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// maxPCIeLanes is the widest link that PCIe defines.
const maxPCIeLanes = 32

// readPCIeWidth stores the current and expected width of a GPU's PCIe link in v, in lanes. A GPU may turn lanes off to
// save power, so a narrow link is reported only if it was measured while the GPU wasn't saving power.
func (s *server) readPCIeWidth(d *device, v values) {
	if !s.lib.hasAll("nvmlDeviceGetCurrPcieLinkWidth", "nvmlDeviceGetMaxPcieLinkWidth") || s.usesC2C(d) {
		return
	}

	// Check the power state both before and after, because it may change between calls.
	wasSavingPower := s.savesPower(d)
	width, widthRet := d.GetCurrPcieLinkWidth()
	maxWidth, maxWidthRet := d.GetMaxPcieLinkWidth()
	if widthRet != nvml.SUCCESS || maxWidthRet != nvml.SUCCESS {
		return
	}
	if min(width, maxWidth) < 1 || max(width, maxWidth) > maxPCIeLanes {
		return
	}

	// Remember the width only if power saving can't have reduced it. Otherwise, report the last width remembered.
	fullWidth := width >= maxWidth
	reliable := fullWidth || (!wasSavingPower && !s.savesPower(d))
	if reliable {
		s.cache.workingWidths = withEntry(s.cache.workingWidths, d.info.UUID, width)
	}

	workingWidth, ok := s.cache.workingWidths[d.info.UUID]
	if !ok {
		return
	}
	expectedWidth := min(maxWidth, s.wiredLanes(d, workingWidth))
	v[gpu.PCIeWidth] = float64(workingWidth)
	v[gpu.PCIeMaxWidth] = float64(expectedWidth)
}

// minSharedLanes is the fewest lanes that a card gets when a motherboard splits a port's lanes among slots and disks.
const minSharedLanes = 4

// wiredLanes estimates how many lanes are wired to a GPU that's currently using width lanes. Without evidence of more
// lanes, it returns width. The link then counts as healthy, and the node's agent reports it only if it gets narrower.
func (s *server) wiredLanes(d *device, width int) int {
	slot := slotWidth(s.settings.Root, d.info.PCIBusID)
	switch {
	case d.info.IsWorkstationCard() && width >= minSharedLanes:
		// The motherboard may have given the port's other lanes to another slot or a disk.
		return width
	case slot >= width && !s.isInVirtualMachine(d):
		// Trust the slot's width on real hardware only, because a virtual machine's slots are made up.
		return slot
	case isBoardModule(d.info.Model):
		// A module on a GPU board, such as an SXM module, is expected to use all the lanes that it supports.
		return maxPCIeLanes
	}
	return width
}

func (s *server) isInVirtualMachine(d *device) bool {
	if !s.lib.has("nvmlDeviceGetVirtualizationMode") {
		return false
	}
	mode, ret := d.GetVirtualizationMode()
	if ret != nvml.SUCCESS {
		return false
	}
	return mode == nvml.GPU_VIRTUALIZATION_MODE_PASSTHROUGH || mode == nvml.GPU_VIRTUALIZATION_MODE_VGPU
}

// slotWidth returns the number of lanes on the port that a PCI device is plugged into, or 0 if that's unknown.
func slotWidth(root, address string) int {
	// The device's directory is a symlink into its port's directory. filepath.Join would remove the ".." without
	// following the symlink.
	text, err := os.ReadFile(pciDir(root, address) + "/../max_link_width") // #nosec G304 -- a file of the kernel
	if err != nil {
		return 0
	}
	lanes, _ := strconv.Atoi(strings.TrimSpace(string(text))) // 0 if it isn't a number
	return lanes
}

// usesC2C reports whether a GPU is connected to the CPU by NVLink-C2C, as in the GH200, GB200 and GB10. Such a GPU's
// PCIe link carries no application data, and is narrow by design.
func (s *server) usesC2C(d *device) bool {
	if !s.lib.has("nvmlDeviceGetC2cModeInfoV") {
		return false
	}
	info, ret := d.GetC2cModeInfoV().V1()
	return ret == nvml.SUCCESS && info.IsC2cEnabled != 0
}

// savesPower reports whether a GPU is saving power. CUDA programs run in performance states P0 to P2, and states with
// higher numbers are slower.
func (s *server) savesPower(d *device) bool {
	if !s.lib.has("nvmlDeviceGetPerformanceState") {
		return false
	}
	state, ret := d.GetPerformanceState()
	return ret == nvml.SUCCESS && state > nvml.PSTATE_2 && state != nvml.PSTATE_UNKNOWN
}
