package gpufaults

import (
	"encoding/xml"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// element is a part of a dump, the output of "nvidia-smi -q -x".
type element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []element `xml:",any"`
}

// find returns the elements at a path, whose parts can be at any depth.
func (e element) find(path string) (found []element) {
	name, rest, hasRest := strings.Cut(path, "/")
	for _, child := range e.Children {
		switch {
		case child.XMLName.Local != name:
			found = append(found, child.find(path)...)
		case hasRest:
			found = append(found, child.find(rest)...)
		default:
			found = append(found, child)
		}
	}
	return found
}

func (e element) text(path string) string {
	if found := e.find(path); len(found) > 0 {
		return strings.TrimSpace(found[0].Text)
	}
	return ""
}

var (
	digits         = regexp.MustCompile(`[0-9]+`)
	numbersOfWords = map[string]int{
		"No": 0, "Yes": 1, "Disabled": 0, "Enabled": 1, "None": 0, "Default": 0, "Success": 0, "Prohibited": 2, "Exclusive_Process": 3,
		"Not Started": 1, "In Progress": 2, "Completed": 3, "Pass-Through": 1, "VGPU": 2, "Hopper": 9, "Blackwell": 10,
	}
)

// number returns the value at the first path that has one, as the driver's number. Spaces separate the paths.
func (e element) number(paths string) (n int, known bool) {
	for path := range strings.FieldsSeq(paths) {
		if n, isWord := numbersOfWords[e.text(path)]; isWord {
			return n, true
		}
		if n, err := strconv.Atoi(digits.FindString(e.text(path))); err == nil {
			return n, true
		}
	}
	return 0, false
}

// pathsOfKeys says where a dump has the values for the keys of the driver's stub.
var pathsOfKeys = map[string]string{
	"memory": "fb_memory_usage/total", "memory_used": "fb_memory_usage/used", "minor": "minor_number", "capability": "product_architecture",
	"pcie_width": "current_link_width", "pcie_max_width": "max_link_width", "c2c": "c2c_mode", "virtual": "virtualization_mode",
	"pstate": "performance_state", "temperature": "gpu_temp", "utilization": "gpu_util", "display": "display_active",
	"power": "power_draw instant_power_draw", "power_limit": "current_power_limit enforced_power_limit",
	"requested_power_limit": "requested_power_limit power_limit", "compute_mode": "compute_mode", "recovery_action": "gpu_recovery_action",
	"ecc_mode": "current_ecc", "next_ecc_mode": "pending_ecc", "ecc_uncorrected": "volatile/dram_uncorrectable",
	"remapped": "remapped_row_unc", "remap_pending": "remapped_row_pending", "remap_failed": "remapped_row_failure",
	"retired_sbe": "multiple_single_bit_retirement/retired_count", "retired_dbe": "double_bit_retirement/retired_count",
	"sram_exceeded": "sram_threshold_exceeded", "channel_repair": "channel_repair_pending", "tpc_repair": "tpc_repair_pending",
	"unrepairable": "unrepairable_memory", "fabric_state": "fabric/state", "fabric_status": "fabric/status",
}

// stubValues returns the numbers of a GPU, by the keys of the stub. A dump has no NVLinks, so a GPU in a fabric gets all.
func stubValues(g element) map[string]int {
	v := map[string]int{"nvlinks": 0, "throttle": 0}
	for key, paths := range pathsOfKeys {
		if n, known := g.number(paths); known {
			v[key] = n
		}
	}
	if _, hasECC := v["ecc_mode"]; !hasECC {
		v["consumer"] = 1
	}
	if v["fabric_state"] != 0 {
		v["nvlinks"], v["nvlinks_up"] = 18, 18
	}
	for bit, name := range []string{"gpu_idle", "applications_clocks_setting", "sw_power_cap", "hw_slowdown", "sync_boost",
		"sw_thermal_slowdown", "hw_thermal_slowdown", "hw_power_brake_slowdown"} {
		if g.text("clocks_event_reason_"+name) == "Active" || g.text("clocks_throttle_reason_"+name) == "Active" {
			v["throttle"] |= 1 << bit
		}
	}
	for field, name := range []string{"bandwidth", "route_recovery_in_progress", "route_unhealthy", "access_timeout_recovery"} {
		v["fabric_health"] |= map[string]int{"True": 1, "Degraded": 1, "False": 2, "Full": 2}[g.text("fabric/health/"+name)] << (2 * field)
	}
	return v
}

// stubLines returns the lines with which the stub answers like a GPU of a dump. Processes that only compute count as ended,
// because berth is to have the host.
func (c *testCluster) stubLines(g element, index int) []string {
	v, lines := stubValues(g), []string{fmt.Sprintf("model@%d=%s", index, g.text("product_name"))}
	for _, p := range g.find("process_info") {
		mib, _ := p.number("used_memory")
		if key, draws := map[string]string{"G": "graphics_process", "C+G": "process"}[p.text("type")]; draws {
			lines = append(lines, fmt.Sprintf("%s@%d=%d,%d", key, index, c.startProcess(p.text("process_name")), mib))
		} else {
			v["memory_used"] -= mib
		}
	}
	for key, n := range v {
		lines = append(lines, fmt.Sprintf("%s@%d=%d", key, index, n))
	}
	return lines
}
