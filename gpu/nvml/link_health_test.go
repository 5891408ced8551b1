package nvml

import (
	"fmt"
	"strings"
	"testing"

	"berth/gpu"
)

// describeLinks returns "UP/REQUIRED" for each GPU; "-": the links aren't judged, "?": the state is unknown.
func describeLinks(states map[string]gpu.NVLinks, devices []gpu.Info) string {
	var all []string
	for _, d := range devices {
		switch state, judged := states[d.UUID]; {
		case d.Parent != "":
		case !judged:
			all = append(all, "-")
		case state.IsUnknown:
			all = append(all, "?")
		default:
			all = append(all, fmt.Sprintf("%d/%d", state.Up, state.Required))
		}
	}
	return strings.Join(all, " ")
}

func TestStateOfLinks(t *testing.T) {
	const h100 = "model=NVIDIA H100 80GB HBM3;nvlinks=18;"
	for control, want := range map[string]string{
		"nvlinks_up@1=0":                                 "4/1 0/1",
		"gpus=1;nvlinks_up=0":                            "-",
		"virtual=1;nvlinks_up=0":                         "0/0 0/0",
		"virtual=1;nvlinks_up@1=0":                       "4/1 0/1",
		"consumer=1":                                     "0/0 0/0",
		"model=NVIDIA H100 NVL;nvlinks=18;nvlinks_up=0":  "0/0 0/0",
		"model=NVIDIA H200 NVL;nvlinks=18;nvlinks_up=0":  "0/0 0/0",
		h100 + "nvswitch=1;nvlinks_up=17":                "17/18 17/18",
		h100 + "nvlinks_up=6":                            "6/1 6/1", // two GPUs of a board in a virtual machine
		h100 + "nvlinks_up=0":                            "0/0 0/0", // the same without their switches, and the hypervisor hides itself
		h100 + "gpus=3;nvlinks_up=0":                     "0/0 0/0 0/0",
		h100 + "gpus=4;nvlinks_up=0":                     "0/18 0/18 0/18 0/18",
		h100 + "nvlinks_up=0;nvlinks_asleep=18":          "18/0 18/0",
		"nvswitch=1;mig@0=0;nvlinks_up@0=0":              "- 4/1",
		"mig@0=0;nvlinks_up=0":                           "- -",
		"fail@1=nvmlDeviceGetNvLinkState;nvlinks_up@0=3": "3/1 ?",
	} {
		s := newStub(t, "new")
		s.control(strings.Split(control, ";")...)
		d := s.open()
		var inventory gpu.Inventory
		eventually(t, "the list of the GPUs", func() bool {
			inventory, _ = d.Inventory(t.Context())
			return len(inventory.Devices) > 0
		})
		if got := describeLinks(inventory.NVLinks, inventory.Devices); got != want {
			t.Errorf("%s: %s, want %s", control, got, want)
		}
	}
}

// On a board without switches, only the GPU that is cut off is judged, and not its neighbours.
func TestLinksOfAMesh(t *testing.T) {
	var gpus []*device
	var infos []gpu.Info
	counts := []nvlinkCounts{{down: 12}}
	for i := range 4 {
		infos = append(infos, gpu.Info{UUID: fmt.Sprint(i), Model: "NVIDIA A100-SXM4-40GB"})
		gpus = append(gpus, &device{info: infos[i]})
		counts = append(counts, nvlinkCounts{up: 8, down: 4, direct: map[string]int{"a": 4, "b": 4}})
	}
	for want, states := range map[string]map[string]gpu.NVLinks{
		"0/12 ? ? ?":          linkStates(gpus, counts[:4], 4),
		"- ? ? ?":             linkStates(gpus[1:], counts[1:4], 4), // GPU 0 doesn't answer
		"8/12 8/12 8/12 8/12": linkStates(gpus, counts[1:], 4),
	} {
		if got := describeLinks(states, infos); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// Four GPUs of a board with eight V100 have 4, 4, 5 and 5 links to each other.
func TestPartOfAMesh(t *testing.T) {
	for want, up := range map[bool][]int{true: {4, 4, 5, 5}, false: {5, 5, 6, 6}} {
		var gpus []*device
		var counts []nvlinkCounts
		for i, n := range up {
			gpus = append(gpus, &device{info: gpu.Info{UUID: fmt.Sprint(i), Model: "Tesla V100-SXM2-16GB"}})
			counts = append(counts, nvlinkCounts{up: n, down: 6 - n, direct: map[string]int{"a": 1, "b": 2, "c": n - 3}})
		}
		if got := linkStates(gpus, counts, 4)["0"]; got.IsPartOfMesh != want || got.Required != 1 {
			t.Errorf("%v: %+v", up, got)
		}
	}
}

func TestCountersOfLinks(t *testing.T) {
	s := newStub(t, "new")
	s.control("gpus=1", "nvlink_recoveries=1", "nvlink_replays=2", "nvlink_crc=3")
	d := s.open()
	var samples []gpu.Sample
	eventually(t, "a reading", func() bool {
		samples, _ = d.Samples(t.Context())
		return len(samples) > 0
	})
	if v := samples[0].Values; v[gpu.NVLinkRecoveries] != 1 || v[gpu.NVLinkReplays] != 2 || v[gpu.NVLinkCRCErrors] != 3 {
		t.Errorf("values: %v", v)
	}
}
