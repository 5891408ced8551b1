// Package fit decides whether a run fits on a node. The scheduler uses it to suggest a placement, and the state uses it
// again to validate one. All functions are pure.
package fit

import (
	"strings"

	"berth/gpu"
	"berth/model"
)

// Problems is a set of reasons against a placement. The empty set (0) means that the
// run fits. Each caller chooses the problem to report, and its wording.
type Problems uint32

// Problems of a node.
const (
	NodeUnreachable Problems = 1 << iota
	NodeNotReady
	NodeFenced // an operator has confirmed that no run is left on the host
	NodeCordoned
	NodeDraining
	SharingOff // the run wants a share of a GPU, and runs can't share GPUs there
	CPU
	Memory
	Storage
	ShareMissing     // the node lacks a shared directory, or the workspace of the run may not use it
	ShareUnavailable // a shared directory of the node can't be used at present
	ImageMissing     // the node lacks the imported image of the run
	CapacityReserved // the run would take cores or memory of a reservation ([Calendar.CheckCapacity])
	NodeFull         // the node has MaxRuns active runs
	NodeWithoutRuns  // a cluster admin keeps all runs off the node for good
	PoolForbidden    // the workspace of the run may not use the pool of the node
	NotSelected      // the node doesn't match the selector of the run
)

// MaxRuns is the number of active runs that a node takes, however small the runs are. A bridge of Linux connects 1023
// containers, and a heartbeat with more than model.MaxNodeRuns runs is refused.
const MaxRuns = 1000

// Problems of a device.
const (
	DeviceUnusable Problems = 1 << (iota + 17) // [gpu.Info.Unusable] says why
	DeviceMissing                              // the driver doesn't list the device any more
	DeviceUnhealthy
	DeviceBlocked    // a container that belongs to no run has the device
	DeviceReleasing  // a short wait: for the release by an ended run, for a test, or for a run above its GPU fraction
	DeviceStuck      // the node can't confirm the release of an ended run
	DeviceMismatch   // wrong type, or too little memory
	DeviceVendor     // wrong vendor
	DeviceFull       // other runs hold too much of the device
	DeviceRelated    // another run holds the parent of a MIG slice, or a slice of the device
	DeviceFaulty     // the device has a fault with which a run may start ([model.FaultPolicy.AcceptsFaults])
	DeviceUnaccepted // no cluster admin has accepted the new or changed device of a worker
	DeviceDrained    // an operator, a program or a repair keeps runs off the device ([gpu.Drain])
)

// Capacity is an amount of what runs need besides GPUs.
type Capacity struct{ CPUMilli, MemoryMiB, StorageMiB int64 }

// CapacityOf returns the cores, the memory and the storage of a run.
func CapacityOf(r *model.Resources) Capacity { return Capacity{r.CPUMilli, r.MemoryMiB, r.StorageMiB} }

// NodeCapacity returns the cores, the memory and the storage that a node offers.
func NodeCapacity(f *model.NodeFacts) Capacity {
	return Capacity{f.CPUMilli, f.MemoryMiB, f.StorageMiB}
}

// Min returns the smaller amount of each resource.
func (c Capacity) Min(o Capacity) Capacity {
	return Capacity{min(c.CPUMilli, o.CPUMilli), min(c.MemoryMiB, o.MemoryMiB), min(c.StorageMiB, o.StorageMiB)}
}

// AtLeastZero returns the amount with 0 for each negative number.
func (c Capacity) AtLeastZero() Capacity { return c.Minus(c.Min(Capacity{})) }

// Plus returns the sum of two amounts.
func (c Capacity) Plus(o Capacity) Capacity {
	return Capacity{c.CPUMilli + o.CPUMilli, c.MemoryMiB + o.MemoryMiB, c.StorageMiB + o.StorageMiB}
}

// Minus returns the difference of two amounts, which may be negative.
func (c Capacity) Minus(o Capacity) Capacity {
	return Capacity{c.CPUMilli - o.CPUMilli, c.MemoryMiB - o.MemoryMiB, c.StorageMiB - o.StorageMiB}
}

// Node is the part of a node's state that decides whether a run fits.
type Node struct {
	Status     Problems // from NodeStatus
	SharesGPUs bool     // several runs may share one GPU
	Free       Capacity // that the run may use (see GPUPart); negative where the node has less than its runs use
	Runs       int      // number of active runs
}

// Run is what a run needs of a node.
type Run struct {
	// Adds is the capacity that the run needs in addition to the present use of the node. Storage that the run's volume
	// already occupies on the node isn't included.
	Adds     Capacity
	GPUMilli int // thousandths of each GPU; gpu.MilliPerDevice for whole ones
}

// NodeStatus returns the problems that keep all new runs off a node.
func NodeStatus(n *model.Node) Problems {
	return when(!n.Reachable, NodeUnreachable) |
		when(!n.Ready, NodeNotReady) |
		when(!n.FencedAt.IsZero(), NodeFenced) |
		when(n.Cordoned, NodeCordoned) |
		when(n.Draining, NodeDraining) |
		when(n.NoRuns, NodeWithoutRuns)
}

// Check returns what keeps a run off the node, GPUs aside.
func (n *Node) Check(r *Run) Problems {
	return n.Status |
		when(n.Runs >= MaxRuns, NodeFull) |
		when(r.GPUMilli < gpu.MilliPerDevice && !n.SharesGPUs, SharingOff) |
		when(r.Adds.CPUMilli > n.Free.CPUMilli, CPU) |
		when(r.Adds.MemoryMiB > n.Free.MemoryMiB, Memory) |
		// A run that needs no more storage fits on a disk that is too full.
		when(r.Adds.StorageMiB > 0 && r.Adds.StorageMiB > n.Free.StorageMiB, Storage)
}

// Device is the part of a device's state that decides whether a run can have a GPU fraction.
type Device struct {
	Status      Problems // from DeviceStatus
	HeldMilli   int      // thousandths that runs hold
	RelatedHeld bool     // a run holds the parent of this MIG slice, or a slice of this device
	IsExclusive bool     // only one process at a time can use the device
}

// DeviceStatus returns the problems that keep all new runs off a device.
func DeviceStatus(d *gpu.Device) Problems {
	state := d.DeriveState()
	return when(d.Unusable != "", DeviceUnusable) |
		when(d.Missing, DeviceMissing) |
		when(d.Unaccepted, DeviceUnaccepted) |
		when(d.IsDrained(), DeviceDrained) |
		when(d.FailsAllRuns() && !d.CanRunWithFault() || !d.RunsFailSince.IsZero(), DeviceUnhealthy) |
		when(d.CanRunWithFault(), DeviceFaulty) |
		when(d.Blocked != "", DeviceBlocked) |
		when(state == gpu.Releasing || d.IsBeingTested() || d.IsOverused(), DeviceReleasing) |
		when(state == gpu.Stuck, DeviceStuck)
}

// IsMultiGPU reports whether a run uses its GPUs together with other GPUs. A rank of a gang counts even with one GPU,
// because other ranks can be on the same host.
func IsMultiGPU(r *model.Resources, isGangRank bool) bool { return r.GPUCount > 1 || isGangRank }

// IsKeptOff reports whether a fault with the severity [gpu.SingleGPUOnly] keeps a run off a device.
func IsKeptOff(d *gpu.Device, run *model.Run, node model.FaultPolicy) bool {
	return d.IsSingleGPUOnly() && IsMultiGPU(&run.Resources, run.Group != "") && !node.AcceptsFaults(run.Spec.OnFault)
}

// Check returns the problems that keep a run from holding a share of the device. milli is the
// share in thousandths.
func (d *Device) Check(milli int) Problems {
	return d.Status |
		when(d.HeldMilli+milli > gpu.MilliPerDevice || d.IsExclusive && d.HeldMilli > 0, DeviceFull) |
		when(d.RelatedHeld, DeviceRelated)
}

// Hardware is everything of a device that requests can tell apart.
type Hardware struct {
	Type, Vendor string
	IsSlice      bool
	MemoryMiB    int64
}

// HardwareOf returns the hardware of a device.
func HardwareOf(info *gpu.Info) Hardware {
	return Hardware{info.Type, info.Vendor, info.Parent != "", info.MemoryMiB}
}

// CheckHardware returns the problems of a device that isn't of the kind that a run asks for; 0:
// the device is of that kind.
func CheckHardware(info *gpu.Info, r *model.Resources) Problems {
	return when(!info.HasMemory(r.GPUMemoryMiB) || !gpu.Matches(r.GPUType, info), DeviceMismatch) |
		when(r.GPUVendor != "" && !strings.EqualFold(r.GPUVendor, info.Vendor), DeviceVendor)
}

func when(is bool, p Problems) Problems {
	if is {
		return p
	}
	return 0
}
