package simulate

import (
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"berth/gpu"
	"berth/model"
)

// DescribeNodes converts the nodes of a real cluster to simulated ones, leaving out missing and
// unusable devices. A node with several GPU types becomes one node per type, each with a
// proportional share of the cores and memory.
func DescribeNodes(nodes []model.Node, devices []gpu.Device) []Node {
	types := map[string][]string{} // one entry per device, keyed by node ID
	for _, d := range allocatable(devices) {
		types[d.Node] = append(types[d.Node], modelLabel(d))
	}

	var out []Node
	names := map[string]bool{}
	for i := range nodes {
		n := &nodes[i]
		whole := Node{Name: n.Name, CPUMilli: n.Facts.CPUMilli, MemoryMiB: n.Facts.MemoryMiB}
		if names[n.Name] {
			whole.Name = n.ID // another node has the same name
		}
		names[n.Name] = true
		out = append(out, whole.splitByType(types[n.ID])...)
	}
	return out
}

// splitByType returns one node for each GPU type. types has the type of each of n's GPUs, and is sorted in place.
// A node without GPUs is returned unchanged.
func (n Node) splitByType(types []string) (parts []Node) {
	slices.Sort(types)
	for i := 0; i < len(types); {
		part := n
		part.Model = types[i]
		for i < len(types) && types[i] == part.Model {
			i++
			part.GPUs++
		}

		part.CPUMilli = n.CPUMilli * int64(part.GPUs) / int64(len(types))
		part.MemoryMiB = n.MemoryMiB * int64(part.GPUs) / int64(len(types))
		if len(parts) > 0 {
			part.Name += "/" + part.Model
		}
		parts = append(parts, part)
	}

	if len(parts) == 0 {
		return []Node{n}
	}
	return parts
}

// allocatable returns the devices that can be assigned to runs. A GPU that is divided into MIG (Multi-Instance GPU)
// slices is represented by its slices only.
func allocatable(devices []gpu.Device) (out []*gpu.Device) {
	sliced := map[string]bool{} // UUIDs of the GPUs that have slices
	for i := range devices {
		d := &devices[i]
		if !d.Missing && d.Unusable == "" {
			out = append(out, d)
			sliced[d.Parent] = true
		}
	}
	return slices.DeleteFunc(out, func(d *gpu.Device) bool { return sliced[d.UUID] })
}

// modelLabel returns the model name to use for a device in simulations. The name must not contain "MIG": a request for
// a MIG type accepts only slices, and every simulated device is a whole GPU.
func modelLabel(d *gpu.Device) string { return strings.ReplaceAll(d.Type, "MIG", "SLICE") }

// DescribeRuns converts the pending and active runs of a real cluster to simulated requests, leaving out work that runs
// outside berth. Each request lists those of the cluster's GPU types that the run accepts.
func DescribeRuns(runs []model.Run, devices []gpu.Device) []Request {
	deviceByType := map[string]*gpu.Device{} // one example of each type
	for _, d := range allocatable(devices) {
		deviceByType[modelLabel(d)] = d
	}

	var out []Request
	for i := range runs {
		run := &runs[i]
		pendingOrActive := run.Phase.IsActive() || run.Phase == model.PhasePending
		if run.Kind == model.KindExternal || !pendingOrActive {
			continue
		}

		r := &run.Resources
		request := Request{CPUMilli: r.CPUMilli, MemoryMiB: r.MemoryMiB, NumGPU: r.GPUCount}
		if request.NumGPU > 0 {
			request.GPUMilli = r.MilliPerGPU()
			request.GPUSpec = specOf(r, deviceByType)
		}
		out = append(out, request)
	}
	return out
}

// specOf returns the GPU types that r accepts, in the form "A|B", or "" if it accepts all of them.
func specOf(r *model.Resources, deviceByType map[string]*gpu.Device) string {
	var types []string
	for name, d := range deviceByType {
		vendorMatches := r.GPUVendor == "" || strings.EqualFold(r.GPUVendor, d.Vendor)
		if gpu.Matches(r.GPUType, &d.Info) && d.HasMemory(r.GPUMemoryMiB) && vendorMatches {
			types = append(types, name)
		}
	}

	switch len(types) {
	case len(deviceByType):
		return ""
	case 0:
		return "none" // the cluster has none of the accepted types
	}

	slices.Sort(types)
	return strings.Join(types, "|")
}

// WriteNodes writes nodes in the format that ReadNodes reads.
func WriteNodes(w io.Writer, nodes []Node) error {
	rows := [][]string{{"node", "cpu_milli", "memory_mib", "gpus", "model"}}
	for i := range nodes {
		n := &nodes[i]
		rows = append(rows, []string{n.Name, decimal(n.CPUMilli), decimal(n.MemoryMiB), strconv.Itoa(n.GPUs), n.Model})
	}
	return writeRows(w, rows)
}

// WriteRequests writes requests in the format that ReadRequests reads.
func WriteRequests(w io.Writer, requests []Request) error {
	rows := [][]string{{"cpu_milli", "memory_mib", "num_gpu", "gpu_milli", "gpu_spec"}}
	for i := range requests {
		q := &requests[i]
		rows = append(rows, []string{
			decimal(q.CPUMilli), decimal(q.MemoryMiB), strconv.Itoa(q.NumGPU), strconv.Itoa(q.GPUMilli), q.GPUSpec,
		})
	}
	return writeRows(w, rows)
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

func writeRows(w io.Writer, rows [][]string) error {
	if err := csv.NewWriter(w).WriteAll(rows); err != nil {
		return fmt.Errorf("write CSV: %w", err)
	}
	return nil
}
