package devices

import (
	"time"

	"berth/gpu"
	"berth/gpu/flap"
	"berth/internal/message"
)

// linkErrorHold is how long the notice about NVLink errors stays up after the last error.
var linkErrorHold = flap.Rule{FirstHold: time.Hour}

// linkErrorRates holds, for each counter, the number of errors per second above which operators get a notice. The
// limits come from DCGM's health check: any replay or recovery, or 100 CRC errors.
var linkErrorRates = map[gpu.Quantity]float64{
	gpu.NVLinkReplays:    0,
	gpu.NVLinkRecoveries: 0,
	gpu.NVLinkCRCErrors:  100,
}

// linkErrors holds the last two samples of one GPU's NVLink error counters; earlier is the older one. An increase is
// measured between those two, and counts only if the current sample confirms it. For example, the readings 0, 5, 5 show
// five errors, while 0, 5, 0 is a spike and shows none.
type linkErrors struct {
	earlier, previous counterSample
	history           flap.History
	cleared           gpu.Epoch // log position of the last `berth admin device clear` before these samples
}

type counterSample struct {
	at     time.Duration
	values map[gpu.Quantity]float64
}

// errorNotices records a sample of a GPU's counters, and returns a notice if its NVLinks have had errors recently.
// cleared identifies the latest `berth admin device clear` for the GPU. A new one discards the earlier samples.
func (s *linkState) errorNotices(
	device string, cleared gpu.Epoch, values map[gpu.Quantity]float64, inventory *gpu.Inventory, now time.Duration,
) []gpu.Notice {
	if s.errors == nil {
		s.errors = map[string]*linkErrors{}
	}

	e := s.errors[device]
	if e == nil || e.cleared != cleared {
		e = &linkErrors{cleared: cleared}
		s.errors[device] = e
	}

	hasErrors := false
	seconds := max(1, (e.previous.at - e.earlier.at).Seconds())
	for counter, maxRate := range linkErrorRates {
		from, known := e.earlier.values[counter]
		to := min(e.previous.values[counter], values[counter]) // ignore a spike in a single sample
		if known && to-from > maxRate*seconds {
			hasErrors = true
		}
	}

	e.earlier = e.previous
	e.previous = counterSample{at: now, values: values}
	hasRecentErrors := e.history.Observe(linkErrorHold, bootMoment(now), hasErrors)

	// NVLinks has no entry for a GPU whose links don't matter, because it's the node's only GPU or is in MIG mode.
	links, linksMatter := inventory.NVLinks[device]
	if !hasRecentErrors || !linksMatter {
		return nil
	}

	return []gpu.Notice{{
		Reason: "nvlink_errors",
		Text: message.New("NVLink errors in the last hour may slow down multi-GPU runs").
			AdviseFromTable(links.Advice),
	}}
}
