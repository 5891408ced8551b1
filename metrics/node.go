package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"berth/model"
	"berth/state"
)

// Disk describes a disk that berth stores files on.
type Disk struct {
	Name       string // "data" or "images", depending on what berth stores there
	Size, Free int64  // in bytes
}

var (
	nodeInfo = gauge("node_info", "Node software and driver versions, with a constant value of 1.",
		"node", "node_name", "arch", "kernel", "runtime", "gpu_source", "driver_version", "cuda_version")
	nodeCordoned      = gauge("node_cordoned", "Whether the node is cordoned.", "node")
	nodeDraining      = gauge("node_draining", "Whether the node is draining.", "node")
	nodeWeakIsolation = gauge("node_weak_isolation",
		"Whether container isolation is weakened, e.g. by a vulnerable runtime. Run 'berth admin node get' for details.",
		"node")
	nodeLastReport = gauge("node_last_report_timestamp_seconds",
		"Unix time of the node's last status report. Nodes only report when something changes.", "node")

	nodeCPUAllocatable = gauge("node_cpu_allocatable_cores",
		"Total number of CPUs that can be allocated to runs.", "node")
	nodeCPUAllocated      = gauge("node_cpu_allocated_cores", "Number of CPUs allocated to active runs.", "node")
	nodeMemoryAllocatable = gauge("node_memory_allocatable_bytes",
		"Total memory that can be allocated to runs, in bytes.", "node")
	nodeMemoryAllocated    = gauge("node_memory_allocated_bytes", "Memory allocated to active runs, in bytes.", "node")
	nodeStorageAllocatable = gauge("node_storage_allocatable_bytes",
		"Total disk space that can be allocated to runs, in bytes.", "node")
	nodeStorageAllocated = gauge("node_storage_allocated_bytes",
		"Disk space allocated to runs and detached volumes, in bytes.", "node")

	volumeCount = gauge("volumes",
		"Number of volumes on the node by state (attached, detached or lost).", "node", "state")
	volumeBytes = gauge("volumes_bytes",
		"Total provisioned size of the node's volumes in bytes, by state.", "node", "state")
	imageCount = gauge("images", "Number of unique images on the node.", "node")
	imageBytes = gauge("images_bytes", "Compressed size of all images on the node in bytes.", "node")
	diskSize   = gauge("disk_size_bytes", "Size of the data or image disk in bytes.", "node", "disk")
	diskFree   = gauge("disk_free_bytes", "Free space on the data or image disk in bytes.", "node", "disk")
)

func (m *Metrics) collectNode(ch chan<- prometheus.Metric) {
	for _, d := range m.disks.get(maxSampleAge) {
		diskSize.send(ch, float64(d.Size), m.Node, d.Name)
		diskFree.send(ch, float64(d.Free), m.Node, d.Name)
	}

	view := m.View()
	leader := m.isLeader()
	for n := range view.Nodes() {
		// Each server exports its own metrics. A worker has no copy of the cluster state, so the leader covers for it.
		onBehalfOfWorker := leader && n.Role == model.NodeWorker
		if n.ID == m.Node || onBehalfOfWorker {
			sendNode(ch, view, n)
			sendVolumes(ch, view, n.ID)
			sendNodeDevices(ch, view, n)
		}
	}
}

func sendNode(ch chan<- prometheus.Metric, view state.View, n *model.Node) {
	facts := &n.Facts
	nodeInfo.send(ch, 1,
		n.ID, n.Name, facts.Arch, facts.Kernel, facts.Runtime, facts.GPUSource, facts.DriverVersion, facts.CUDAVersion)
	nodeCordoned.send(ch, boolValue(n.Cordoned), n.ID)
	nodeDraining.send(ch, boolValue(n.Draining), n.ID)
	nodeWeakIsolation.send(ch, boolValue(facts.Weakness != ""), n.ID)
	nodeLastReport.send(ch, unixSeconds(n.UpdatedAt), n.ID)

	used := state.UsedCapacity(view, n)
	nodeCPUAllocatable.send(ch, milliToCores(facts.CPUMilli), n.ID)
	nodeCPUAllocated.send(ch, milliToCores(used.CPUMilli), n.ID)
	nodeMemoryAllocatable.send(ch, mibToBytes(facts.MemoryMiB), n.ID)
	nodeMemoryAllocated.send(ch, mibToBytes(used.MemoryMiB), n.ID)
	nodeStorageAllocatable.send(ch, mibToBytes(facts.StorageMiB), n.ID)
	nodeStorageAllocated.send(ch, mibToBytes(used.StorageMiB), n.ID)

	count, bytes := sumImages(view, n)
	imageCount.send(ch, float64(count), n.ID)
	imageBytes.send(ch, float64(bytes), n.ID)
}

// sumImages returns the number and compressed size of a node's images. An image counts once however many names it has,
// and so does a layer that saved or imported images share. The cluster doesn't know the layers of other images.
func sumImages(view state.View, n *model.Node) (count int, bytes int64) {
	digests := map[string]bool{}
	sizes := map[string]int64{} // keyed by the digest of a blob, or of a whole image
	for _, image := range n.Images {
		if digests[image.Digest] {
			continue
		}
		digests[image.Digest] = true

		blobs := view.ImageBlobs(image.Digest)
		if len(blobs) == 0 {
			sizes[image.Digest] = image.Size
		}
		for _, blob := range blobs {
			sizes[blob.Digest] = blob.Bytes
		}
	}

	for _, size := range sizes {
		bytes += size
	}
	return len(digests), bytes
}

func sendVolumes(ch chan<- prometheus.Metric, view state.View, node string) {
	sums := state.StorageOn(view, node)
	byState := map[string]state.VolumeSum{"attached": sums.Attached, "detached": sums.Detached, "lost": sums.Lost}
	for name, sum := range byState {
		volumeCount.send(ch, float64(sum.Count), node, name)
		volumeBytes.send(ch, mibToBytes(sum.SizeMiB), node, name)
	}
}
