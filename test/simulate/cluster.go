// Package simulate runs the real scheduler on modeled clusters, with no hosts or containers.
package simulate

import (
	"fmt"
	"slices"
	"strings"

	"berth/gpu"
	"berth/model"
	"berth/scheduler"
	"berth/state/fit"
)

// Node describes a simulated node. Runs can use all its resources and can share its GPUs.
type Node struct {
	Name      string `json:"node"`
	CPUMilli  int64  `json:"cpu_milli"`
	MemoryMiB int64  `json:"memory_mib"`
	GPUs      int    `json:"gpus"`
	Model     string `json:"model"`           // the GPU model
	Links     []Link `json:"links,omitempty"` // if empty, all GPUs are linked equally well
}

// Request describes the resources that a run asks for.
type Request struct {
	CPUMilli  int64  `json:"cpu_milli"`
	MemoryMiB int64  `json:"memory_mib"`
	NumGPU    int    `json:"num_gpu"`
	GPUMilli  int    `json:"gpu_milli"` // thousandths of each GPU; less than 1000 only for a single GPU
	GPUSpec   string `json:"gpu_spec"`  // accepted models, as in "A|B", or empty to accept any
}

// Place is the node and the GPUs assigned to a request. The zero value means that the request doesn't fit.
type Place struct {
	Node string
	GPUs []int // indexes on the node
}

// Cluster is a set of simulated nodes and the runs on them. It isn't safe for concurrent use.
type Cluster struct {
	fleet *scheduler.Fleet
	runs  map[string]run
}

// run is a placed request, with what Release needs to free its resources.
type run struct {
	request Request
	node    *scheduler.NodeInfo
	devices []int
}

// maxGPUs is the most GPUs that a node can have. The limit keeps a typo from using up all memory.
const maxGPUs = 256

// NewCluster returns an idle cluster. If a node is invalid, the error gives its index.
func NewCluster(nodes []Node) (*Cluster, error) {
	infos := make([]*scheduler.NodeInfo, len(nodes))
	names := make(map[string]bool, len(nodes))
	for i := range nodes {
		n := &nodes[i]
		if err := n.check(); err != nil {
			return nil, fmt.Errorf("nodes[%d]: %w", i, err)
		}
		if names[n.Name] {
			return nil, fmt.Errorf("nodes[%d]: a second node %q", i, n.Name)
		}
		infos[i] = n.forScheduler()
		names[n.Name] = true
	}
	return &Cluster{fleet: scheduler.NewFleet(infos), runs: map[string]run{}}, nil
}

func (n *Node) check() error {
	switch {
	case n.Name == "":
		return fieldErrorf("node", "is empty: give it a name")
	case n.CPUMilli < 0:
		return fieldErrorf("cpu_milli", "%d is negative", n.CPUMilli)
	case n.MemoryMiB < 0:
		return fieldErrorf("memory_mib", "%d is negative", n.MemoryMiB)
	case n.GPUs < 0 || n.GPUs > maxGPUs:
		return fieldErrorf("gpus", "%d is outside 0…%d", n.GPUs, maxGPUs)
	}

	for i := range n.Links {
		if err := n.Links[i].check(n.GPUs); err != nil {
			return fmt.Errorf("links[%d]: %w", i, err)
		}
	}
	return nil
}

// forScheduler converts n to the scheduler's description of an idle, healthy node.
func (n *Node) forScheduler() *scheduler.NodeInfo {
	out := &scheduler.NodeInfo{
		ID:                 n.Name,
		Name:               n.Name,
		HasReportedDevices: true,
		AllowsSharing:      true,
		Total:              fit.Capacity{CPUMilli: n.CPUMilli, MemoryMiB: n.MemoryMiB},
	}

	for i := range n.GPUs {
		out.Devices = append(out.Devices, gpu.Device{
			Info:   gpu.Info{UUID: fmt.Sprintf("%s/%d", n.Name, i), Index: i, Model: n.Model, Type: exactType(n.Model)},
			Node:   n.Name,
			State:  gpu.Free,
			Health: gpu.Healthy,
		})
	}

	for i := range n.Links {
		l := &n.Links[i]
		out.Links = append(out.Links, gpu.Link{
			A:      out.Devices[l.A].UUID,
			B:      out.Devices[l.B].UUID,
			NVLink: l.NVLink,
			PCIe:   l.PCIe,
		})
	}
	return out
}

// exactType returns a GPU type that matches only requests for the same model. berth matches types word by word, so a
// request for "A100" would also accept an "A100-SXM4-80GB". Removing the hyphens makes each type a single word.
func exactType(model string) string {
	return strings.ReplaceAll(gpu.TypeName(model), "-", "")
}

// Check returns an error if the values of the request are invalid.
func (r *Request) Check() error {
	switch {
	case r.CPUMilli < 0:
		return fieldErrorf("cpu_milli", "%d is negative", r.CPUMilli)
	case r.MemoryMiB < 0:
		return fieldErrorf("memory_mib", "%d is negative", r.MemoryMiB)
	case r.NumGPU < 0:
		return fieldErrorf("num_gpu", "%d is negative", r.NumGPU)
	case r.NumGPU > 0 && (r.GPUMilli < 1 || r.GPUMilli > gpu.MilliPerDevice):
		return fieldErrorf("gpu_milli", "%d is outside 1…%d", r.GPUMilli, gpu.MilliPerDevice)
	case r.NumGPU > 1 && r.GPUMilli < gpu.MilliPerDevice:
		return fieldErrorf("gpu_milli", "%d with num_gpu %d: only a single GPU is shared", r.GPUMilli, r.NumGPU)
	default:
		return nil
	}
}

// fieldError reports an invalid value in a field or CSV column.
type fieldError struct {
	field string
	err   error
}

func fieldErrorf(field, format string, args ...any) error {
	return &fieldError{field, fmt.Errorf(format, args...)}
}

func (e *fieldError) Error() string { return e.field + " " + e.err.Error() }
func (e *fieldError) Unwrap() error { return e.err }

func (r *Request) resources() model.Resources {
	out := model.Resources{GPUCount: r.NumGPU, CPUMilli: r.CPUMilli, MemoryMiB: r.MemoryMiB}
	if r.NumGPU > 0 {
		out.GPUFraction = r.GPUMilli
		out.GPUType = exactType(r.GPUSpec)
	}
	return out
}

// Place asks the scheduler to place a request, and holds the request's resources until Release. If the request doesn't
// fit, the result is the zero Place and a nil error. id must be unique among the runs on the cluster.
func (c *Cluster) Place(id string, r Request) (Place, error) {
	if err := r.Check(); err != nil {
		return Place{}, err
	}
	if _, running := c.runs[id]; running {
		return Place{}, fmt.Errorf("%s has its place already: release it first", id)
	}

	node, devices := c.fleet.Place(&scheduler.Request{Run: id, Resources: r.resources()})
	if node == nil {
		return Place{}, nil
	}

	for _, i := range devices {
		device := &node.Devices[i]
		device.Holders = append(device.Holders, gpu.Holder{Run: id, Milli: r.GPUMilli})
	}

	node.Used.CPUMilli += r.CPUMilli
	node.Used.MemoryMiB += r.MemoryMiB
	c.runs[id] = run{request: r, node: node, devices: devices}
	return Place{Node: node.ID, GPUs: devices}, nil
}

// Release frees a run's resources. It returns false if there is no run with that ID.
func (c *Cluster) Release(id string) bool {
	r, ok := c.runs[id]
	if !ok {
		return false
	}

	delete(c.runs, id)
	r.node.Used.CPUMilli -= r.request.CPUMilli
	r.node.Used.MemoryMiB -= r.request.MemoryMiB
	for _, i := range r.devices {
		device := &r.node.Devices[i]
		device.Holders = slices.DeleteFunc(device.Holders, func(h gpu.Holder) bool { return h.Run == id })
	}

	c.fleet.Refresh(r.node.ID) // the fleet doesn't notice changes that it didn't make itself
	return true
}
