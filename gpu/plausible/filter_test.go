package plausible

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// read passes the sample of a step through a filter. The steps are 10 s apart.
func read(f *Filter, step int, values map[gpu.Quantity]float64) gpu.Sample {
	values["other"] = 1
	return f.Samples([]gpu.Sample{{UUID: "GPU-0", At: start.Add(time.Duration(step) * 10 * time.Second), Values: values}})[0]
}

func TestValuesThatJump(t *testing.T) {
	const unknown = -7
	for name, test := range map[string]struct {
		quantity gpu.Quantity
		in, want []float64
	}{
		"real use":             {gpu.Utilization, []float64{0, 1, 0}, []float64{0, 1, 0}},
		"one absurd value":     {gpu.Utilization, []float64{0, 42e6, 0}, []float64{0, 0, 0}},
		"absurd from now on":   {gpu.Utilization, []float64{0, 9, 9, 9, 1}, []float64{0, 0, 0, unknown, 1}},
		"one hot value":        {gpu.Temperature, []float64{34, 140, 35, 140}, []float64{34, 34, 35, 35}},
		"really hot":           {gpu.Temperature, []float64{34, 99, 101}, []float64{34, 34, 101}},
		"counter falls once":   {gpu.Energy, []float64{500, 3, 600}, []float64{500, 500, 600}},
		"counter is reset":     {gpu.ECCCorrected, []float64{500, 0, 1}, []float64{500, 500, 1}},
		"counter leaps once":   {gpu.ECCUncorrected, []float64{0, 1e9, 0, 1}, []float64{0, 0, 0, 1}},
		"counter runs away":    {gpu.ECCCorrected, []float64{0, 1e6, 2e6, 3e6, 4e6}, []float64{0, 0, 2e6, 2e6, 4e6}},
		"fault outlasts noise": {gpu.RecoveryAction, []float64{1, math.MaxUint32, 1}, []float64{1, 1, 1}},
		"quantity without limits": {"new", []float64{math.NaN(), math.Inf(1), -1, math.MaxUint64, math.MaxUint32, 5},
			[]float64{unknown, unknown, unknown, unknown, unknown, 5}},
	} {
		var f Filter
		var got []float64
		for step, value := range test.in {
			believed, ok := read(&f, step, map[gpu.Quantity]float64{test.quantity: value}).Values[test.quantity]
			if !ok {
				believed = unknown
			}
			got = append(got, believed)
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

func TestValuesThatContradictOthers(t *testing.T) {
	for _, test := range []struct {
		values map[gpu.Quantity]float64
		want   int // number of values that stay
	}{
		{map[gpu.Quantity]float64{gpu.Power: 110, gpu.PowerLimit: 80}, 2},
		{map[gpu.Quantity]float64{gpu.Power: 752, gpu.PowerLimit: 80}, 1},
		{map[gpu.Quantity]float64{gpu.MemoryTotal: 1000 * mib, gpu.MemoryUsed: 1000 * mib}, 2},
		{map[gpu.Quantity]float64{gpu.MemoryTotal: 1000 * mib, gpu.MemoryUsed: 1001 * mib}, 1},
		{map[gpu.Quantity]float64{gpu.MemoryTotal: 5000 * mib, gpu.MemoryUsed: 2000 * mib}, 0},
	} {
		var f Filter
		list(&f, 0, 1000)
		if got := read(&f, 0, test.values).Values; len(got)-1 != test.want {
			t.Errorf("%v: %v", test.values, got)
		}
	}
}

// Single impossible values get no notice. A notice doesn't end with the first possible value.
func TestNoticeOfImpossibleSamples(t *testing.T) {
	var f Filter
	var changes []int
	for step, had := 0, false; step < 200; step++ {
		temperature := 34.0
		if step < 50 && step%2 == 0 || 60 <= step && step < 70 {
			temperature = 4e9
		}
		if has := len(read(&f, step, map[gpu.Quantity]float64{gpu.Temperature: temperature}).Notices) > 0; has != had {
			changes, had = append(changes, step), has
		}
	}
	if !slices.Equal(changes, []int{63, 129}) {
		t.Errorf("the notice changes at the steps %v", changes)
	}
}

// list passes a GPU with a memory size through a filter, and returns the believed size, with ! during a fault.
func list(f *Filter, minute int, memoryMiB int64) string {
	inventory := gpu.Inventory{Devices: []gpu.Info{{UUID: "GPU-0", Model: "A", MemoryMiB: memoryMiB}}}
	f.Inventory(&inventory, nil, start.Add(time.Duration(minute)*time.Minute))
	return fmt.Sprint(inventory.Devices[0].MemoryMiB, strings.Repeat("!", len(f.Causes())))
}

func TestMemorySizeThatJumps(t *testing.T) {
	for want, sizes := range map[string][]int64{
		"80 80 80 80 80 80 80 80":        {80, 90, 40, 90, 80, 90, 90, 90},
		"80 80 80 80 80 80 75 75":        {80, 75, 75, 75, 75, 75, 75, 75},
		"80 80! 80 80! 80! 80! 80! 80":   {80, 0, 80, 1 << 44, 80, 0, 80, 80}, // each relapse doubles the time
		"0! 80 80 80 80 80 80 80":        {-1, 80, 80, 80, 80, 80, 80, 80},
		"80 80! 80! 80! 80! 80! 80! 80!": {80, 0, 0, 0, 0, 0, 0, 0},
	} {
		var f Filter
		var got []string
		for minute, size := range sizes {
			got = append(got, list(&f, minute, size))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%v: %v, want %s", sizes, got, want)
		}
	}
}

func TestImpossibleUseAndEvents(t *testing.T) {
	var f Filter
	list(&f, 0, 1000)
	processes := f.Processes([]gpu.Process{{UUID: "GPU-0", PID: 0},
		{UUID: "GPU-0", PID: math.MaxUint32}, {UUID: "", PID: 1}, {UUID: "GPU-0", PID: 7, UsedMiB: 1001}})
	if !slices.Equal(processes, []gpu.Process{{UUID: "GPU-0", PID: 7}}) {
		t.Errorf("processes: %v", processes)
	}
	uses := f.UsedMemory([]gpu.MemoryUse{{UUID: "GPU-0", UsedMiB: 1001}, {UUID: "GPU-1"},
		{UUID: "GPU-1"}, {UUID: "GPU-2", UsedMiB: -1}, {UUID: "GPU-3", UsedMiB: 5}})
	if !slices.Equal(uses, []gpu.MemoryUse{{UUID: "GPU-3", UsedMiB: 5}}) {
		t.Errorf("memory: %v", uses)
	}
	if events := Events([]gpu.Event{{UUID: "GPU-0", Code: math.MaxUint64}, {UUID: "\xff", Code: 79}, {UUID: "GPU-0", Code: 79}}); len(events) != 1 {
		t.Errorf("events: %v", events)
	}
}

func TestPowerOfALaptopCausesNoNotice(t *testing.T) {
	var f Filter
	for step := range 10 {
		if r := read(&f, step, map[gpu.Quantity]float64{gpu.Power: 752, gpu.PowerLimit: 40}); len(r.Notices) > 0 {
			t.Fatalf("%+v", r)
		}
	}
}
