package score

import (
	"testing"

	"berth/model"
)

func TestMixForgetsOldRequests(t *testing.T) {
	var m Mix
	old, recent := model.Resources{GPUCount: 1}, model.Resources{GPUCount: 2}
	for range MinRequests - 1 {
		m.Add(old)
	}
	if len(m.entries) != 0 {
		t.Errorf("%d requests are enough for %v", m.total, m.entries)
	}
	if m.Add(old); len(m.entries) != 1 {
		t.Errorf("%d requests aren't enough: %v", m.total, m.entries)
	}
	for range maxRequests {
		m.Add(old)
	}
	for range 2 * maxRequests {
		m.Add(recent)
	}
	if first := m.entries[0]; first.resources != recent || first.frequency < 0.8 {
		t.Errorf("the most frequent request is %+v", first)
	}
	if m.total > maxRequests {
		t.Errorf("%d requests count", m.total)
	}
}

func TestMixHalvesAtItsLimit(t *testing.T) {
	var m Mix
	for range maxRequests - 1 {
		m.Add(model.Resources{GPUCount: 1})
	}
	if m.total != maxRequests-1 {
		t.Errorf("%d requests count before the limit", m.total)
	}
	if m.Add(model.Resources{GPUCount: 1}); m.total != maxRequests/2 {
		t.Errorf("%d requests count at the limit", m.total)
	}
}
