package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"berth/model"
	"berth/state"
)

// Disk is a disk with files of berth.
type Disk struct {
	Name       string // "data" or "images", by what berth stores there
	Size, Free int64  // bytes
}

var (
	nodeInfo = gauge("node_info", "Software and driver of this node; always 1.",
		"node", "node_name", "arch", "kernel", "runtime", "gpu_source", "driver_version", "cuda_version")
	nodeCordoned      = gauge("node_cordoned", "Whether an operator has cordoned this node, so that it gets no new runs: 1 or 0.", "node")
	nodeDraining      = gauge("node_draining", "Whether this node's runs are being moved away: 1 or 0.", "node")
	nodeWeakIsolation = gauge("node_weak_isolation", "Whether containers of this node are isolated less than possible, "+
		"such as by a runtime with known vulnerabilities: 1 or 0. berth admin node get says why.", "node")
	nodeLastReport = gauge("node_last_report_timestamp_seconds",
		"Time of this node's latest recorded report. A node without changes sends no reports.", "node")
	nodeCPUAllocatable     = gauge("node_cpu_allocatable_cores", "Cores that this node offers to runs.", "node")
	nodeCPUAllocated       = gauge("node_cpu_allocated_cores", "Cores of this node's active runs.", "node")
	nodeMemoryAllocatable  = gauge("node_memory_allocatable_bytes", "Memory that this node offers to runs.", "node")
	nodeMemoryAllocated    = gauge("node_memory_allocated_bytes", "Memory of this node's active runs.", "node")
	nodeStorageAllocatable = gauge("node_storage_allocatable_bytes", "Disk that this node offers to runs.", "node")
	nodeStorageAllocated   = gauge("node_storage_allocated_bytes", "Disk space of this node's runs, and of volumes that no run uses.", "node")
	volumeCount            = gauge("volumes", "Volumes of this node, by state: attached to an instance, detached, or lost.", "node", "state")
	volumeBytes            = gauge("volumes_bytes", "Size of this node's volumes when they are full, by state.", "node", "state")
	imageCount             = gauge("images", "Images on this node. Several names of one content count once.", "node")
	imageBytes             = gauge("images_bytes", "Compressed size of the images on this node.", "node")
	diskSize               = gauge("disk_size_bytes", "Size of the disk with the data directory (data) or with the images (images).", "node", "disk")
	diskFree               = gauge("disk_free_bytes", "Free space of the disk with the data directory (data) or with the images (images).", "node", "disk")
)

func (m *Metrics) collectNode(ch chan<- prometheus.Metric) {
	for _, d := range m.disks.get(maxReadingAge) {
		diskSize.send(ch, float64(d.Size), m.Node, d.Name)
		diskFree.send(ch, float64(d.Free), m.Node, d.Name)
	}
	view, isLeader := m.View(), m.isLeader()
	for n := range view.Nodes() {
		if n.ID == m.Node || isLeader && n.Role == model.NodeWorker { // a worker has no state, so the leader exports its metrics
			sendNode(ch, view, n)
			sendVolumes(ch, view, n.ID)
			sendNodeDevices(ch, view, n)
		}
	}
}

func sendNode(ch chan<- prometheus.Metric, view state.View, n *model.Node) {
	f := &n.Facts
	nodeInfo.send(ch, 1, n.ID, n.Name, f.Arch, f.Kernel, f.Runtime, f.GPUSource, f.DriverVersion, f.CUDAVersion)
	nodeCordoned.send(ch, boolValue(n.Cordoned), n.ID)
	nodeDraining.send(ch, boolValue(n.Draining), n.ID)
	nodeWeakIsolation.send(ch, boolValue(f.Weakness != ""), n.ID)
	nodeLastReport.send(ch, unixSeconds(n.UpdatedAt), n.ID)
	used := state.UsedCapacity(view, n.ID)
	nodeCPUAllocatable.send(ch, milliToCores(f.CPUMilli), n.ID)
	nodeCPUAllocated.send(ch, milliToCores(used.CPUMilli), n.ID)
	nodeMemoryAllocatable.send(ch, mibToBytes(f.MemoryMiB), n.ID)
	nodeMemoryAllocated.send(ch, mibToBytes(used.MemoryMiB), n.ID)
	nodeStorageAllocatable.send(ch, mibToBytes(f.StorageMiB), n.ID)
	nodeStorageAllocated.send(ch, mibToBytes(used.StorageMiB), n.ID)
	size := map[string]int64{} // several names may have one content
	for _, image := range n.Images {
		size[image.Digest] = image.Size
	}
	var sum int64
	for _, s := range size {
		sum += s
	}
	imageCount.send(ch, float64(len(size)), n.ID)
	imageBytes.send(ch, float64(sum), n.ID)
}

func sendVolumes(ch chan<- prometheus.Metric, view state.View, node string) {
	sums := state.StorageOn(view, node)
	for name, sum := range map[string]state.VolumeSum{"attached": sums.Attached, "detached": sums.Detached, "lost": sums.Lost} {
		volumeCount.send(ch, float64(sum.Count), node, name)
		volumeBytes.send(ch, mibToBytes(sum.SizeMiB), node, name)
	}
}
