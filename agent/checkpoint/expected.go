package checkpoint

import "maps"

// Expectation is what the agent has learnt about one property of a GPU, such as its power limit. A higher value is
// better.
type Expectation struct {
	Normal float64 `json:"normal"`
	// IsInferred reports that the GPU has never had the value Normal, which comes from other GPUs of the same model.
	IsInferred bool `json:"inferred,omitempty"`
	// IsLow reports that the property is below Normal, and has a fault or a notice. Low is the value in the message.
	IsLow bool    `json:"is_low,omitempty"`
	Low   float64 `json:"low,omitempty"`
	// IsRepaired makes IsLow end at once if the next value is normal. IsAccepted says that an operator has declared the
	// low value as intended: the next value becomes the new Normal.
	IsRepaired bool `json:"repaired,omitempty"`
	IsAccepted bool `json:"accepted,omitempty"`
}

// SetExpectation stores what is expected of a property.
func (h *DeviceHealth) SetExpectation(property string, e Expectation) {
	all := map[string]Expectation{}
	maps.Copy(all, h.Expected)
	all[property] = e
	h.Expected = all
}

// SetType forgets all expectations if the GPU had another type before, as a virtual GPU has after a change of its profile.
func (h *DeviceHealth) SetType(name string) {
	if h.ExpectedType != name {
		h.ExpectedType = name
		h.Expected = nil
	}
}

// markLowValuesRepaired is called after a reset of the GPU or an operator's `berth admin device clear`. With accepted, a
// value that is still low becomes the normal value.
func (h *DeviceHealth) markLowValuesRepaired(accepted bool) {
	for property, e := range h.Expected {
		if e.IsLow {
			e.IsRepaired = true
			e.IsAccepted = e.IsAccepted || accepted
			h.SetExpectation(property, e)
		}
	}
}
