package simulated

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/gpu/gputest"
)

func simulation(t *testing.T, text string) Simulation {
	t.Helper()
	sim, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return sim
}

func inventoryOf(t *testing.T, reader gpu.Driver) gpu.Inventory {
	t.Helper()
	inventory, err := reader.Inventory(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return inventory
}

func TestSuite(t *testing.T) {
	for _, model := range Types() {
		t.Run(model, func(t *testing.T) {
			sim := simulation(t, model+":8")
			gputest.Suite(t, func(*testing.T) gpu.Driver { return New("node-1", sim) })
		})
	}
	t.Run("as many as can be", func(t *testing.T) {
		sim := simulation(t, fmt.Sprintf("T4:%d", MaxCount))
		gputest.Suite(t, func(*testing.T) gpu.Driver { return New("node-1", sim) })
	})
}

// The replicated state has the UUIDs of simulated devices, so they must never
// change.
func TestUUIDsDeriveFromNodeAndIndex(t *testing.T) {
	const pinned = "GPU-85ee7a79-3e2e-b1c2-1155-49359f07dc84"
	one := inventoryOf(t, New("node-1", simulation(t, "T4:2"))).Devices
	if one[0].UUID != pinned {
		t.Errorf("first device of node-1 is %s, want %s", one[0].UUID, pinned)
	}
	more := inventoryOf(t, New("node-1", simulation(t, "T4:8"))).Devices
	if diff := cmp.Diff(one, more[:2]); diff != "" {
		t.Errorf("a host with more devices renames the first (-two +eight):\n%s", diff)
	}
	seen := map[string]string{}
	for _, node := range []string{"node-1", "node-2", "node-11"} {
		for _, d := range inventoryOf(t, New(node, simulation(t, "T4:64"))).Devices {
			if other, ok := seen[d.UUID]; ok {
				t.Errorf("%s is of %s and of %s", d.UUID, node, other)
			}
			seen[d.UUID] = node
		}
	}
}

func TestModelsLookLikeTheDriver(t *testing.T) {
	for text, want := range map[string]gpu.Info{
		"A100-SXM4-80GB:1": {Model: "NVIDIA A100-SXM4-80GB", MemoryMiB: 81920},
		"H100-80GB-HBM3:1": {Model: "NVIDIA H100 80GB HBM3", MemoryMiB: 81559},
		"T4:1":             {Model: "Tesla T4", MemoryMiB: 15360},
	} {
		got := inventoryOf(t, New("node-1", simulation(t, text))).Devices[0]
		if got.Model != want.Model || got.MemoryMiB != want.MemoryMiB || got.Vendor != "NVIDIA" {
			t.Errorf("%s: %+v, want %s with %d MiB", text, got, want.Model, want.MemoryMiB)
		}
	}
}

// topology returns the links of a host as a matrix.
func topology(t *testing.T, text string) string {
	inventory := inventoryOf(t, New("node-1", simulation(t, text)))
	index := map[string]int{}
	for i, d := range inventory.Devices {
		index[d.UUID] = i
	}
	n := len(inventory.Devices)
	cells := make([][]string, n)
	for i := range cells {
		cells[i] = make([]string, n)
		cells[i][i] = "-"
	}
	for _, l := range inventory.Links {
		a, b := index[l.A], index[l.B]
		cell := string(l.PCIe)
		if l.NVLink > 0 {
			cell = fmt.Sprintf("nv%d", l.NVLink)
		}
		cells[a][b], cells[b][a] = cell, cell
	}
	lines := make([]string, n)
	for i := range cells {
		lines[i] = strings.Join(cells[i], " ")
	}
	return strings.Join(lines, "\n")
}

func TestTopology(t *testing.T) {
	for text, want := range map[string]string{
		"A100-SXM4-80GB:3": "- nv12 nv12\nnv12 - nv12\nnv12 nv12 -",
		"L4:5": "- host_bridge cpu cpu system\nhost_bridge - cpu cpu system\n" +
			"cpu cpu - host_bridge system\ncpu cpu host_bridge - system\nsystem system system system -",
		"H100-PCIE:2": "- switch\nswitch -",
		"V100-SXM2-32GB:8": "- nv1 nv1 nv2 nv2 system system system\n" +
			"nv1 - nv2 nv1 system nv2 system system\n" +
			"nv1 nv2 - nv2 system system nv1 system\n" +
			"nv2 nv1 nv2 - system system system nv1\n" +
			"nv2 system system system - nv1 nv1 nv2\n" +
			"system nv2 system system nv1 - nv2 nv1\n" +
			"system system nv1 system nv1 nv2 - nv2\n" +
			"system system system nv1 nv2 nv1 nv2 -",
	} {
		if diff := cmp.Diff(want, topology(t, text)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", text, diff)
		}
	}
}

// NVLinks don't cross boards, and every device of a cube mesh has six.
func TestNVLinkBudget(t *testing.T) {
	for text, perDevice := range map[string]int{"A100-SXM4-80GB:16": 12 * 7, "V100-SXM2-32GB:16": 6, "T4:16": 0} {
		inventory := inventoryOf(t, New("node-1", simulation(t, text)))
		links := map[string]int{}
		for _, l := range inventory.Links {
			links[l.A] += l.NVLink
			links[l.B] += l.NVLink
		}
		for _, d := range inventory.Devices {
			if links[d.UUID] != perDevice {
				t.Errorf("%s: device %d has %d links to others, want %d", text, d.Index, links[d.UUID], perDevice)
			}
		}
	}
}

// A container gets only the node of its own device, which never has the number of a real GPU.
func TestDeviceNodes(t *testing.T) {
	for _, d := range inventoryOf(t, New("node-1", simulation(t, "T4:3"))).Devices {
		want := gpu.ContainerDevice{Name: d.UUID, Nodes: []gpu.DeviceNode{{Path: fmt.Sprintf("/dev/nvidia%d", d.Index), Major: 42, Minor: int64(d.Index)}}}
		if diff := cmp.Diff(want, New("node-1", simulation(t, "T4:3")).ContainerDevice(d)); diff != "" {
			t.Errorf("device %d (-want +got):\n%s", d.Index, diff)
		}
	}
}
