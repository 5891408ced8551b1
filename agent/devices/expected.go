package devices

import (
	"fmt"
	"slices"
	"sync"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/internal/message"
)

// expectedState holds the recent samples used to detect GPUs that have degraded, for example to a lower power limit or
// fewer NVLinks. The normal value of each property is stored separately, as a checkpoint.Expectation. At first it's
// inferred from other GPUs of the same model.
type expectedState struct {
	mu     sync.Mutex
	trends map[trendKey]*trend
	links  linkState
}

type trendKey struct{ device, property string }

// trendOf returns the recent values of a device's property, creating the trend if needed. The caller must hold s.mu.
func (s *expectedState) trendOf(device string, p *property) *trend {
	key := trendKey{device, p.name}
	if s.trends == nil {
		s.trends = map[trendKey]*trend{}
	}
	if s.trends[key] == nil {
		s.trends[key] = &trend{}
	}
	return s.trends[key]
}

// setting is a GPU property that's read from samples. A value below normal only raises a notice for operators, and
// doesn't block runs.
type setting struct {
	property
	quantity gpu.Quantity

	// These fields make up the notice.
	reason  string
	subject string
	format  func(float64) string
	advice  string

	// variesByGPU is set if healthy GPUs of one model can differ even within a server. Each GPU is then compared only
	// with its own history.
	variesByGPU bool
	// isIntended reports whether the current value is normal, however low it is. If it's nil, only an operator can
	// accept a low value.
	isIntended func(*gpu.Info, gpu.Sample) bool
}

var settings = []setting{{
	property:   property{name: "power_limit", tolerance: 0.02, confirmations: 2},
	quantity:   gpu.PowerLimit,
	reason:     "power_limit_lowered",
	subject:    "power limit",
	format:     func(watts float64) string { return fmt.Sprintf("%.0f W", watts) },
	advice:     "This slows the GPU down. Check the power limit and the power supplies",
	isIntended: isPowerLimitIntended,
}, {
	property: property{name: "ecc_mode", confirmations: 2},
	quantity: gpu.ECCMode,
	reason:   "ecc_turned_off",
	subject:  "ECC",
	format:   formatOnOff,
	advice:   "Memory errors will go undetected. Enable ECC and reboot the node",
}, {
	// This is the link's maximum width. A link that's narrower than its slot gets gpu.ReasonPCIeNarrow instead.
	property:    property{name: "pcie_width", confirmations: 2},
	quantity:    gpu.PCIeMaxWidth,
	reason:      "pcie_width_lowered",
	subject:     "PCIe link width",
	format:      func(lanes float64) string { return fmt.Sprintf("x%.0f", lanes) },
	advice:      "This slows GPU transfers. Check the slot, riser and BIOS settings",
	variesByGPU: true,
}}

func formatOnOff(mode float64) string {
	if mode == 0 {
		return "off"
	}
	return "on"
}

// isPowerLimitIntended reports whether the power limit is expected to vary or be low: either an operator has set it, or
// the GPU may be in a laptop, which shifts power between its CPU and GPU.
func isPowerLimitIntended(d *gpu.Info, sample gpu.Sample) bool {
	requested, known := sample.Values[gpu.RequestedPowerLimit]
	return d.IsWorkstationCard() || (known && sample.Values[gpu.PowerLimit] >= requested)
}

// notice returns the notice for a GPU on which the setting is too low.
func (s *setting) notice(device string, e checkpoint.Expectation) gpu.Notice {
	comparison := "but used to be"
	if e.IsInferred {
		comparison = "but other GPUs of this model report"
	}
	cause := message.New("%s is %s, %s %s", s.subject, s.format(e.Low), comparison, s.format(e.Normal))
	return gpu.Notice{Reason: s.reason, Text: cause.AdviseFromTable(s.advice).Advise(acceptAdvice, device)}
}

const acceptAdvice = "If this is expected: `berth admin device clear %s`"

// checkSettings learns each GPU's normal settings, and raises notices for lowered settings and NVLink errors. samples
// is keyed by UUID.
func (m *Manager) checkSettings(inventory *gpu.Inventory, samples map[string]gpu.Sample) {
	m.expected.mu.Lock()
	defer m.expected.mu.Unlock()

	now := m.host.Boottime()
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		sample, sampled := samples[d.UUID]
		if !sampled || d.Parent != "" {
			continue
		}

		needsSample := false
		m.updateHealth(d.UUID, func(h *checkpoint.DeviceHealth) {
			var notices []gpu.Notice
			for j := range settings {
				s := &settings[j]
				if wantsAnother := m.judgeSetting(h, s, d, inventory, samples); wantsAnother {
					needsSample = true
				}
				if e := h.Expected[s.name]; e.IsLow {
					notices = append(notices, s.notice(d.UUID, e))
				}
			}

			linkNotices := m.expected.links.errorNotices(d.UUID, h.Cleared, sample.Values, inventory, now)
			h.SetNotices("expected", append(notices, linkNotices...)...)
		})

		if needsSample {
			m.host.CheckNow()
		}
	}
}

// judgeSetting updates the expectation for one of a GPU's settings. It takes two equal values in a row to establish the
// first expectation, so after the very first value, judgeSetting returns true to ask for another sample.
func (m *Manager) judgeSetting(
	h *checkpoint.DeviceHealth, s *setting, d *gpu.Info, inventory *gpu.Inventory, samples map[string]gpu.Sample,
) (needsSample bool) {
	value, sampled := samples[d.UUID].Values[s.quantity]
	if !sampled {
		return false
	}

	if s.isIntended != nil && s.isIntended(d, samples[d.UUID]) {
		if value < h.Expected[s.name].Normal {
			h.Test.Best = checkpoint.Speeds{} // the GPU is slower on purpose, so forget its best test results
		}
		h.SetExpectation(s.name, checkpoint.Expectation{Normal: value})
		return false
	}

	recent := m.expected.trendOf(d.UUID, &s.property)
	now := m.host.Boottime()
	firstSample := recent.samples == 0
	recent.add(value, now)

	e, known := h.Expected[s.name]
	if !known {
		if recent.samples < s.confirmations {
			return firstSample
		}

		// Start from the median of comparable GPUs, so that one GPU with an unusually low or high value doesn't skew it.
		// A GPU that can't be compared with others starts from its own value.
		compareWithOthers := !s.variesByGPU && !d.IsWorkstationCard()
		values := valuesOfModel(inventory, d.Model, func(uuid string) (float64, bool) {
			v, ok := samples[uuid].Values[s.quantity]
			return v, ok && (uuid == d.UUID || compareWithOthers)
		})
		e = checkpoint.Expectation{Normal: values[len(values)/2], IsInferred: true}
	}

	e = recent.judge(e, &s.property, now)
	h.SetExpectation(s.name, e)
	return false
}

// valuesOfModel calls valueOf for every GPU of a model, and returns the known values in ascending order.
func valuesOfModel(inventory *gpu.Inventory, model string, valueOf func(uuid string) (float64, bool)) []float64 {
	var values []float64
	for i := range inventory.Devices {
		d := &inventory.Devices[i]
		if d.Model != model || d.Parent != "" {
			continue
		}
		if value, known := valueOf(d.UUID); known {
			values = append(values, value)
		}
	}
	slices.Sort(values)
	return values
}
