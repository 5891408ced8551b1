package metrics

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/fit"
)

var (
	deviceInfo = gauge("device_info", "The device's node, type, model and PCI address, with a constant value of 1.",
		"node", "node_name", "device", "index", "type", "model", "pci_bus_id", "parent")
	deviceState = gauge("device_state",
		"Device state (1 for the current state, 0 for all others).", "device", "state")
	deviceHealthy = gauge("device_healthy",
		"Whether the device is healthy, is visible to the driver and isn't causing runs to fail.", "device")
	deviceUnhealthyInfo = gauge("device_unhealthy_info",
		"Reason the device is unhealthy. Absent for healthy devices.", "device", "reason")
	deviceNoticeInfo = gauge("device_notice_info",
		"1 for each device warning that doesn't affect scheduling, such as a slow GPU.", "device", "reason")
	deviceHeldRatio = gauge("device_allocated_ratio", "Fraction of the device allocated to runs (0-1).", "device")
	deviceDrained   = gauge("device_drained_info",
		"1 if the device has been drained (taken out of service), otherwise absent.", "device")
	deviceBlocked = gauge("device_blocked",
		"Whether the device is unschedulable because a quarantined container is using it.", "device")
)

var deviceStates = []gpu.State{gpu.Free, gpu.Held, gpu.Releasing, gpu.Stuck, gpu.Unavailable}

// sendNodeDevices sends what the cluster state knows about a node's devices. Only device_info carries the node label,
// and queries join on the device label to get it. A node ID on every series would make up most of a scrape's bytes.
func sendNodeDevices(ch chan<- prometheus.Metric, view state.View, n *model.Node) {
	for d := range view.NodeDevices(n.ID) {
		deviceInfo.send(ch, 1, n.ID, n.Name, d.UUID, strconv.Itoa(d.Index), d.Type, d.Model, d.PCIBusID, d.Parent)
		for _, s := range deviceStates {
			deviceState.send(ch, boolValue(d.State == s), d.UUID, string(s))
		}

		healthy := isHealthy(d)
		deviceHealthy.send(ch, boolValue(healthy), d.UUID)
		if !healthy {
			deviceUnhealthyInfo.send(ch, 1, d.UUID, reasonCode(d.MultiGPUProblem().Reason))
		}

		for _, reason := range noticeReasons(d) {
			deviceNoticeInfo.send(ch, 1, d.UUID, reason)
		}

		deviceHeldRatio.send(ch, float64(d.HeldMilli())/gpu.MilliPerDevice, d.UUID)
		if d.IsDrained() {
			deviceDrained.send(ch, 1, d.UUID)
		}
		deviceBlocked.send(ch, boolValue(d.Blocked != ""), d.UUID)
	}
}

// noticeReasons returns the reasons for d's notices, which are warnings that don't affect scheduling. It removes
// duplicates, because a duplicate series fails a scrape.
func noticeReasons(d *gpu.Device) (reasons []string) {
	for _, notice := range d.Notices {
		reasons = append(reasons, reasonCode(notice.Reason))
	}
	slices.Sort(reasons)
	return slices.Compact(reasons)
}

// isHealthy reports whether the device has no fault, is in its node's inventory, and hasn't been suspended for causing
// runs to fail.
func isHealthy(d *gpu.Device) bool {
	return d.Health == gpu.Healthy && !d.Missing && d.RunsFailSince.IsZero()
}

var devicesByStatus = gauge("devices_by_status",
	"Number of devices by status: allocated, free, down (unhealthy, stuck, or on a node that's down) or disabled "+
		"(e.g. drained or cordoned). Each device counts once. Leader only.", "status")

func sendDeviceStatuses(ch chan<- prometheus.Metric, view state.View) {
	counts := map[string]int{"allocated": 0, "free": 0, "down": 0, "disabled": 0}
	for node := range view.Nodes() {
		for device := range view.NodeDevices(node.ID) {
			counts[deviceStatus(device, node)]++
		}
	}

	for status, count := range counts {
		devicesByStatus.send(ch, float64(count), status)
	}
}

// deviceStatus returns d's label in devices_by_status. It can differ from d.State, which stays free or held when the
// device or its node fails.
func deviceStatus(d *gpu.Device, node *model.Node) string {
	switch {
	case !node.Reachable || !isHealthy(d) || d.State == gpu.Stuck:
		return "down"
	case d.State == gpu.Held || d.State == gpu.Releasing:
		// This case precedes the ones below, because runs continue on a node that's cordoned or isn't ready.
		return "allocated"
	case !node.Ready:
		return "down"
	case d.State != gpu.Free || isDisabled(d) || fit.NodeStatus(node) != 0: // nonzero if the node takes no new runs
		return "disabled"
	default:
		return "free"
	}
}

// isDisabled reports whether new runs are kept off the device for a reason other than its health or its node.
func isDisabled(d *gpu.Device) bool {
	return d.Unusable != "" || d.Blocked != "" || d.Unaccepted || d.IsDrained()
}
