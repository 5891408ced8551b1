package scheduler

import (
	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// NodeInfo is what the scheduler needs to know about a node to place runs on it.
type NodeInfo struct {
	ID       string
	Name     string
	IsWorker bool
	Labels   map[string]string
	// Status holds the problems that keep all new runs off the node ([fit.NodeStatus]).
	Status fit.Problems
	// Reason says why the node isn't ready. It's only valid if Status includes fit.NodeNotReady.
	Reason string
	// HasReportedDevices is false until the node has sent its first list of devices. Until then, no GPU type counts as
	// missing.
	HasReportedDevices bool
	// AllowsSharing is true if several runs may share a GPU, each using a fraction of it.
	AllowsSharing bool
	// RunsFail is true if several runs in a row have failed on the node.
	RunsFail bool
	// OnFault is model.FaultObserve if runs may start on faulty devices.
	OnFault model.FaultPolicy
	// DetachedVolumesMiB is the part of Used that belongs to detached volumes.
	DetachedVolumesMiB int64
	Total              fit.Capacity
	Used               fit.Capacity // what active runs and volumes use
	GPUPart            fit.GPUPart  // the part of Total that is set aside for GPU runs
	UsedOfGPUPart      fit.Capacity // the part of Used that comes out of GPUPart
	Runs               int          // number of active runs
	Devices            []gpu.Device
	Links              []gpu.Link    // connections between the devices
	Shares             []model.Share // the node's shared directories
	Images             []model.NodeImage
	// RefusesMemberImages is true if images imported by workspace members can't be copied to the node.
	RefusesMemberImages bool
	// DriverVersion and CUDAVersion describe the GPU driver. They're empty if unknown.
	DriverVersion, CUDAVersion string
	// Gang is what decides whether runs on this node can talk to runs on other nodes.
	Gang fit.GangNode
	// calendar lists the node's GPU reservations.
	calendar nodeCalendar
	// IfAccepted is the node as it would be if a cluster admin accepted its new hardware, or nil if it has none.
	IfAccepted *NodeInfo
}

func nodeInfoFromState(view state.View, n *model.Node) NodeInfo {
	var devices []gpu.Device
	for d := range view.NodeDevices(n.ID) {
		devices = append(devices, *d)
	}
	node := newNodeInfo(n, devices, state.UsedCapacity(view, n))

	// Of the capacity that the node sets aside for GPU runs (GPUPart), work out how much the active runs leave for
	// future ones. The remainder counts as used.
	active := state.ActiveResources(view, n.ID)
	kept := node.GPUPart.Kept(active, node.Total.StorageMiB-node.Used.StorageMiB)
	node.UsedOfGPUPart = node.GPUPart.Total.Minus(kept)

	node.Runs = len(active)
	node.calendar = nodeCalendar{Calendar: state.CalendarOf(view, n), gpuPart: node.GPUPart, now: view.At()}
	node.DetachedVolumesMiB = state.StorageOn(view, n.ID).DetachedMiB
	return node
}

// newNodeInfo builds the NodeInfo for n. used is the capacity taken up by its runs and volumes.
func newNodeInfo(n *model.Node, devices []gpu.Device, used fit.Capacity) NodeInfo {
	pointers := make([]*gpu.Device, len(devices))
	for i := range devices {
		pointers[i] = &devices[i]
	}

	return NodeInfo{
		ID:                  n.ID,
		Name:                n.Name,
		IsWorker:            n.Role == model.NodeWorker,
		Labels:              n.Labels,
		Status:              fit.NodeStatus(n),
		Reason:              n.Reason,
		HasReportedDevices:  n.Facts.GPUSource != "",
		AllowsSharing:       n.Facts.Sharing != "",
		RunsFail:            n.RunFailures.AreSuspicious(),
		OnFault:             n.Facts.OnFault,
		Total:               fit.NodeCapacity(&n.Facts),
		GPUPart:             fit.GPUPartOf(&n.Facts, pointers),
		Used:                used,
		Devices:             devices,
		Links:               n.Links,
		RefusesMemberImages: n.Facts.RefusesMemberImages,
		Shares:              n.Shares,
		Images:              n.Images,
		DriverVersion:       n.Facts.DriverVersion,
		CUDAVersion:         n.Facts.CUDAVersion,
		Gang:                fit.GangNodeOf(n),
		IfAccepted:          infoIfAccepted(n, devices, used),
	}
}

// statusText names the first problem that an operator must fix before a node accepts runs, or returns "" if there is
// none.
func statusText(status fit.Problems) string {
	switch {
	case status&fit.NodeFenced != 0:
		return "fenced"
	case status&fit.NodeDraining != 0:
		return "draining"
	case status&fit.NodeCordoned != 0:
		return "cordoned"
	case status&fit.NodeUnreachable != 0:
		return "unreachable"
	case status&fit.NodeNotReady != 0:
		return "not ready"
	default:
		return ""
	}
}
