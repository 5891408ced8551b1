package score

import (
	"fmt"
	"math"
	"testing"

	"pgregory.net/rapid"

	"berth/gpu"
	"berth/model"
	"berth/state/fit"
)

// fakeHosts are hosts for one request.
type fakeHosts struct {
	hosts   []fakeHost
	request model.Resources
}

type fakeHost struct {
	Host
	closed, hasNoStorage bool
}

func (f *fakeHosts) Len() int           { return len(f.hosts) }
func (f *fakeHosts) Less(a, b int) bool { return a < b }
func (f *fakeHosts) Describe(host int) (Host, bool) {
	return f.hosts[host].Host, !f.hosts[host].closed
}

func (f *fakeHosts) Fits(host int) bool {
	h, r := &f.hosts[host], &f.request
	if h.closed || h.hasNoStorage || r.CPUMilli > h.CPUMilli || r.MemoryMiB > h.MemoryMiB || r.IsShared() && !h.AllowsSharing {
		return false
	}
	free := 0
	for _, d := range h.Devices {
		if d.HasRoom && d.HeldMilli+r.MilliPerGPU() <= gpu.MilliPerDevice && fit.CheckHardware(&d.Info.Info, r) == 0 {
			free++
		}
	}
	return free >= r.GPUCount
}

func drawHost(t *rapid.T) (h fakeHost) {
	h.CPUMilli, h.MemoryMiB = 1000*rapid.Int64Range(0, 8).Draw(t, "cores"), 1024*rapid.Int64Range(0, 8).Draw(t, "memory")
	h.AllowsSharing = rapid.IntRange(0, 4).Draw(t, "sharing") > 0
	kind := rapid.SampledFrom([]string{"A100", "T4"}).Draw(t, "type")
	for i := range rapid.IntRange(0, maxPartlyFree+1).Draw(t, "GPUs") {
		d := Device{Info: &gpu.Device{Info: gpu.Info{UUID: fmt.Sprint(i), Type: kind}}, IsUsable: true, HasRoom: true}
		switch rapid.IntRange(0, 9).Draw(t, "state") {
		case 0:
			d.IsUsable, d.HasRoom = false, false
		case 1:
			d.HeldMilli = gpu.MilliPerDevice
		case 2, 3:
			d.HeldMilli = 100 * rapid.IntRange(1, 9).Draw(t, "held")
		case 4:
			d.Info.Type = "T4"
		}
		h.Devices = append(h.Devices, d)
	}
	return h
}

func drawRequest(t *rapid.T) model.Resources {
	r := model.Resources{GPUCount: rapid.IntRange(0, 3).Draw(t, "count"), GPUType: rapid.SampledFrom([]string{"", "", "t4"}).Draw(t, "wanted type"),
		CPUMilli: 500 * rapid.Int64Range(0, 6).Draw(t, "wanted cores"), MemoryMiB: 512 * rapid.Int64Range(0, 6).Draw(t, "wanted memory")}
	if r.GPUCount == 1 && rapid.Bool().Draw(t, "shared") {
		r.GPUFraction = 100 * rapid.IntRange(1, 9).Draw(t, "share")
	}
	return r
}

// cheapestWithoutGroups computes the cost of each host by itself.
func cheapestWithoutGroups(s *Scorer, hosts *fakeHosts) int {
	wanted, best, lowest := s.shapeOf(&hosts.request), -1, math.Inf(1)
	for i := range hosts.hosts {
		if !hosts.Fits(i) {
			continue
		}
		alone := hostGroup{hostClass: hostClass{summary: s.summarize(&hosts.hosts[i].Host)}}
		if cost := s.cost(&alone, &wanted); cost < lowest {
			best, lowest = i, cost
		}
	}
	return best
}

// TestGroupsDontChangeTheChoice compares the choice by groups with the choice among single
// hosts, while hosts change.
func TestGroupsDontChangeTheChoice(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		hosts := &fakeHosts{}
		for range rapid.IntRange(1, 4).Draw(t, "kinds of node") {
			h := drawHost(t)
			for range rapid.IntRange(1, 3).Draw(t, "equal hosts") {
				hosts.hosts = append(hosts.hosts, h)
			}
		}
		s := &Scorer{Mix: &Mix{}}
		for range 3 {
			r := drawRequest(t)
			for range MinRequests {
				s.Mix.Add(r)
			}
		}
		for range 12 {
			i := rapid.IntRange(0, len(hosts.hosts)-1).Draw(t, "changed host")
			hosts.hosts[i] = drawHost(t)
			hosts.hosts[i].closed, hosts.hosts[i].hasNoStorage = rapid.IntRange(0, 4).Draw(t, "closed") == 0, rapid.IntRange(0, 4).Draw(t, "full") == 0
			s.MarkChanged(i)
			hosts.request = drawRequest(t)
			if !s.Prepare(hosts) {
				return // a single host
			}
			if want, got := cheapestWithoutGroups(s, hosts), s.Cheapest(hosts, &hosts.request); got != want {
				t.Fatalf("%+v goes to host %d, want %d", hosts.request, got, want)
			}
		}
	})
}
