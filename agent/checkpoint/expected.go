package checkpoint

import "maps"

// Expectation is what the agent has learned about one property of a GPU, such as its power limit. Higher values are
// better.
type Expectation struct {
	Normal float64 `json:"normal"`
	// IsInferred means that Normal comes from other GPUs of the same model, and was never seen on this one.
	IsInferred bool `json:"inferred,omitempty"`
	// IsLow means that the property is below Normal, and is being reported as a fault or notice.
	IsLow bool `json:"is_low,omitempty"`
	// Low is the value to show in the message while IsLow is set.
	Low float64 `json:"low,omitempty"`
	// IsRepaired means that the GPU was reset or cleared by an operator while IsLow was set. If the next value is
	// normal, IsLow is then cleared without the usual delay.
	IsRepaired bool `json:"repaired,omitempty"`
	// IsAccepted means that an operator has said the low value is intended, so the next value becomes the new Normal.
	IsAccepted bool `json:"accepted,omitempty"`
}

// SetExpectation stores the expectation for a property. It clones h.Expected first, because copies of h share that map.
func (h *DeviceHealth) SetExpectation(property string, e Expectation) {
	updated := map[string]Expectation{}
	maps.Copy(updated, h.Expected)
	updated[property] = e
	h.Expected = updated
}

// SetType records the GPU's type, and forgets all expectations if the type has changed. That happens when a virtual GPU
// gets a new profile.
func (h *DeviceHealth) SetType(name string) {
	if h.ExpectedType != name {
		h.ExpectedType = name
		h.Expected = nil
	}
}

// markLowValuesRepaired flags every low property as repaired, after a GPU reset or `berth admin device clear`. If
// accepted is set, a value that stays low becomes the new normal.
func (h *DeviceHealth) markLowValuesRepaired(accepted bool) {
	for property, e := range h.Expected {
		if e.IsLow {
			e.IsRepaired = true
			e.IsAccepted = e.IsAccepted || accepted
			h.SetExpectation(property, e)
		}
	}
}
