package scheduler

import (
	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/state/fit"
)

// NodeInfo is the state of a node, as placement needs it.
type NodeInfo struct {
	ID       string
	Name     string
	IsWorker bool
	Labels   map[string]string
	// Status has the problems that keep all new runs off the node ([fit.NodeStatus]).
	Status fit.Problems
	Reason string // why the node isn't ready; valid only with fit.NodeNotReady in Status
	// HasReportedDevices is false until the node has sent its first list of devices. Before
	// that, no GPU type counts as missing.
	HasReportedDevices bool
	// AllowsSharing is true if several runs may use one GPU together, each with a GPU fraction.
	AllowsSharing bool
	// RunsFail is true if several runs in a row have failed on the node.
	RunsFail bool
	// OnFault is model.FaultObserve if runs may start on faulty devices.
	OnFault model.FaultPolicy
	// DetachedVolumesMiB is the part of Used that belongs to detached volumes.
	DetachedVolumesMiB int64
	Total              fit.Capacity
	Used               fit.Capacity // by active runs and by volumes
	GPUPart            fit.GPUPart
	UsedOfGPUPart      fit.Capacity // the part of Used that comes out of GPUPart
	Runs               int          // number of active runs
	Devices            []gpu.Device
	Links              []gpu.Link
	Shares             []model.Share // shared directories of the node
	Images             []model.NodeImage
	// RefusesMemberImages is true if images that members of workspaces have imported can't be copied to the node.
	RefusesMemberImages bool
	Gang                fit.GangNode
	calendar            nodeCalendar
	// IfAccepted is this node as it would be if a cluster admin accepted its new hardware; nil: it has no new hardware.
	IfAccepted *NodeInfo
}

func nodeInfoFromState(view state.View, n *model.Node) NodeInfo {
	var devices []gpu.Device
	for d := range view.NodeDevices(n.ID) {
		devices = append(devices, *d)
	}
	node := newNodeInfo(n, devices, state.UsedCapacity(view, n))
	active := state.ActiveResources(view, n.ID)
	kept := node.GPUPart.Kept(active, node.Total.StorageMiB-node.Used.StorageMiB)
	node.Runs, node.UsedOfGPUPart = len(active), node.GPUPart.Total.Minus(kept)
	node.calendar = nodeCalendar{Calendar: state.CalendarOf(view, n), gpuPart: node.GPUPart, now: view.At()}
	node.DetachedVolumesMiB = state.StorageOn(view, n.ID).DetachedMiB
	return node
}

// newNodeInfo returns the state of a node. used is what its runs and volumes use.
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
		Gang:                fit.GangNodeOf(n),
		IfAccepted:          infoIfAccepted(n, devices, used),
	}
}

// statusText names the problem that an operator must solve first before a node takes new runs;
// empty: there is no problem.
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
