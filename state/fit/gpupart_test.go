package fit

import (
	"fmt"
	"testing"

	"berth/gpu"
	"berth/model"
)

func TestGrant(t *testing.T) {
	cards := func(n int, more ...*gpu.Device) []*gpu.Device {
		for i := range n {
			more = append(more, &gpu.Device{Info: gpu.Info{UUID: fmt.Sprint(i)}})
		}
		return more
	}
	unusable, slice := &gpu.Device{Info: gpu.Info{UUID: "u", Unusable: "why"}}, &gpu.Device{Info: gpu.Info{UUID: "s", Parent: "u"}}
	one, spark := model.Resources{GPUCount: 1}, []*gpu.Device{{Info: gpu.Info{UnifiedMemory: true}}}
	for name, c := range map[string]struct {
		cores, gib, percent int64
		devices             []*gpu.Device
		request             model.Resources
		wantMilli, wantGiB  int64
	}{
		"server":                 {128, 1024, 75, cards(8), model.Resources{GPUCount: 2}, 24000, 192},
		"rounded down":           {20, 62, 75, cards(4), one, 3500, 11},
		"own cores":              {128, 1024, 75, cards(8), model.Resources{GPUCount: 1, CPUMilli: 100}, 100, 96},
		"no GPU":                 {128, 1024, 75, cards(8), model.Resources{}, 1000, 2},
		"small host":             {2, 8, 75, cards(8), one, 1000, 2},
		"switched off":           {128, 1024, 0, cards(8), one, 1000, 2},
		"room for two more runs": {16, 64, 100, cards(1), one, 14000, 60},
		"GPU fraction":           {128, 1024, 75, cards(8), model.Resources{GPUCount: 1, GPUFraction: 250}, 3000, 24},
		"slice":                  {56, 280, 75, cards(1, unusable, slice), model.Resources{GPUCount: 1, GPUType: "a100 mig 3g.40gb"}, 9000, 45},
		"slice or card":          {56, 280, 75, cards(1, unusable, slice), model.Resources{GPUCount: 1, GPUType: "a100,mig"}, 3000, 15},
		"unified memory":         {20, 120, 75, spark, one, 15000, 90},
		"unified, GPU memory":    {20, 120, 75, spark, model.Resources{GPUCount: 1, GPUMemoryMiB: 100 << 10}, 15000, 102},
		"unified, all of it":     {20, 120, 0, spark, model.Resources{GPUCount: 1, GPUMemoryMiB: 120 << 10}, 1000, 120},
		"dedicated GPU memory":   {20, 120, 75, cards(1), model.Resources{GPUCount: 1, GPUMemoryMiB: 100 << 10}, 15000, 90},
		"cards without runs":     {16, 64, 75, cards(1, unusable, &gpu.Device{LeftHost: true}, &gpu.Device{Unaccepted: true}), one, 12000, 48},
	} {
		part := GPUPartOf(&model.NodeFacts{CPUMilli: 1000 * c.cores, MemoryMiB: 1024 * c.gib, GPUNodePercent: c.percent}, c.devices)
		if got := part.Grant(c.request); got.CPUMilli != c.wantMilli || got.MemoryMiB != 1024*c.wantGiB {
			t.Errorf("%s: %d millicores and %d MiB, want %d and %d GiB", name, got.CPUMilli, got.MemoryMiB, c.wantMilli, c.wantGiB)
		}
	}
}
