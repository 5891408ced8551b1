package nvml

import (
	"regexp"
	"slices"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
	"berth/gpu/nvml/faults"
)

// NVLinks are the high-speed links between GPUs. NVML says which of a GPU's links are up, but not which ones should be.
// Some are always down, such as those of a card without a bridge to another card, or of a virtual machine with only
// some of a board's GPUs. This file estimates from the GPU's model how many links must be up, and reads their error
// counters. The node's agent uses both to decide whether a GPU has a fault.

// boardModels lists the GPUs that are modules on a board, which connects their NVLinks. (PCIe cards have links only if
// they have a bridge.) links is the number of links that such a board uses, or 0 if it varies.
var boardModels = []struct {
	name  *regexp.Regexp
	links int
}{
	{regexp.MustCompile(`A100-SXM`), 12},
	{regexp.MustCompile(`H100 .*HBM|\b(H200|G?B[23]00)$`), 18},
	{regexp.MustCompile(`SXM|\b(H800|H20|H20-3e)$`), 0},
}

func isBoardModule(model string) bool {
	for _, m := range boardModels {
		if m.name.MatchString(model) {
			return true
		}
	}
	return false
}

// smallestBoard is the fewest GPUs that a board has. A virtual machine with fewer GPUs doesn't have all of its links.
const smallestBoard = 4

// requiredLinks returns how many of a GPU's links must be up. wholeBoard means that the host has the other end of every
// link.
func requiredLinks(model string, counts *nvlinkCounts, wholeBoard bool) int {
	// Require nothing if no link is down. That includes links hidden by a virtual GPU or a driver setting.
	if counts.down == 0 {
		return 0
	}

	for _, m := range boardModels {
		if !m.name.MatchString(model) {
			continue
		}
		if wholeBoard && counts.up+counts.down == m.links {
			return m.links
		}
		return 1 // the exact number is unknown, but a module needs at least one link
	}
	return 0 // a PCIe card may have no bridge
}

// linkStates returns the NVLink state of each GPU in gpus, keyed by UUID. counts[i] belongs to gpus[i]. total is the
// number of GPUs in the host, including unresponsive ones, which aren't in gpus.
func linkStates(gpus []*device, counts []nvlinkCounts, total int) map[string]gpu.NVLinks {
	hasSwitches := slices.ContainsFunc(counts, func(c nvlinkCounts) bool { return c.viaSwitch > 0 })
	if !hasSwitches && slices.ContainsFunc(gpus, func(d *device) bool { return d.migEnabled }) {
		return nil // partitioning a GPU (MIG mode) turns off its links, so its peers' links to it are down too
	}

	// In a mesh, each GPU is linked directly to several others, without switches. If no GPU in a mesh has all of its
	// links up, the host has only part of the mesh.
	isMesh := slices.ContainsFunc(counts, func(c nvlinkCounts) bool { return len(c.direct) > 1 })
	anyFullyUp := slices.ContainsFunc(counts, func(c nvlinkCounts) bool { return c.up > 0 && c.down == 0 })
	isPartialMesh := isMesh && !anyFullyUp

	// Assume that the host has the other end of every link if it has switches, or enough GPUs for a board.
	wholeBoard := hasSwitches || len(gpus) >= smallestBoard

	states := map[string]gpu.NVLinks{}
	anyCutOff := len(gpus) < total // whether some GPU is unresponsive, or has lost all of its links
	for i, d := range gpus {
		if d.migEnabled {
			continue
		}

		c := &counts[i]
		state := gpu.NVLinks{
			Up:           c.up,
			IsPartOfMesh: isPartialMesh,
			IsUnknown:    c.hasError,
			Advice:       faults.LinkAdvice(d.gpu),
			Required:     requiredLinks(d.info.Model, c, wholeBoard),
		}
		states[d.info.UUID] = state
		if state.Up == 0 && state.Required > 0 {
			anyCutOff = true
		}
	}

	// In a mesh, every neighbor of a GPU that's cut off loses some links too. The neighbors can still reach each other,
	// so report their state as unknown rather than faulty.
	for i, d := range gpus {
		isInMesh := len(counts[i].direct) > 1
		if anyCutOff && isInMesh {
			state := states[d.info.UUID]
			state.IsUnknown = true
			states[d.info.UUID] = state
		}
	}
	return states
}

// isAsleep reports whether an inactive link is just saving power.
func (s *server) isAsleep(d *device, link int) bool {
	if !s.lib.has("nvmlDeviceGetFieldValues") {
		return false
	}

	field := nvml.FieldValue{
		FieldId: nvml.FI_DEV_NVLINK_GET_STATE,
		ScopeId: uint32(link), // #nosec G115 -- below NVLINK_MAX_LINKS
	}
	state, known := sumOfFields(d.Device, []nvml.FieldValue{field})
	return known && state == nvml.NVLINK_STATE_SLEEP
}

// readLinkErrors reads the NVLink error counters.
func readLinkErrors(d nvml.Device, v values) nvml.Return {
	// read stores the sum of the fields as q, and reports whether the GPU supports any of them.
	read := func(q gpu.Quantity, fields ...nvml.FieldValue) bool {
		sum, known := sumOfFields(d, fields)
		if known {
			v[q] = sum
		}
		return known
	}

	// GPUs before Blackwell report totals over all links.
	hasTotals := read(gpu.NVLinkRecoveries, nvml.FieldValue{FieldId: nvml.FI_DEV_NVLINK_RECOVERY_ERROR_COUNT_TOTAL})
	if hasTotals {
		read(gpu.NVLinkReplays, nvml.FieldValue{FieldId: nvml.FI_DEV_NVLINK_REPLAY_ERROR_COUNT_TOTAL})
		read(gpu.NVLinkCRCErrors,
			nvml.FieldValue{FieldId: nvml.FI_DEV_NVLINK_CRC_FLIT_ERROR_COUNT_TOTAL},
			nvml.FieldValue{FieldId: nvml.FI_DEV_NVLINK_CRC_DATA_ERROR_COUNT_TOTAL})
		return nvml.SUCCESS
	}

	// Blackwell has none of those totals, and counts recoveries per link instead.
	var perLink []nvml.FieldValue
	for link := range uint32(nvml.NVLINK_MAX_LINKS) {
		perLink = append(perLink, nvml.FieldValue{
			FieldId: nvml.FI_DEV_NVLINK_COUNT_LINK_RECOVERY_EVENTS,
			ScopeId: link,
		})
	}
	read(gpu.NVLinkRecoveries, perLink...)
	return nvml.SUCCESS
}

// sumOfFields returns the sum of those fields that the GPU supports. known is false if it supports none of them.
func sumOfFields(d nvml.Device, fields []nvml.FieldValue) (sum float64, known bool) {
	if ret := d.GetFieldValues(fields); ret != nvml.SUCCESS {
		return 0, false
	}
	for _, f := range fields {
		if value, ok := fieldValue(f); ok {
			sum += value
			known = true
		}
	}
	return sum, known
}
