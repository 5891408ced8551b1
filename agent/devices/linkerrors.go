package devices

import (
	"time"

	"berth/gpu"
	"berth/gpu/flap"
	"berth/internal/message"
)

// linkErrorHold is how long the notice about errors on links stays after the last error.
var linkErrorHold = flap.Rule{FirstHold: time.Hour}

// linkErrorRates has the errors per second above which a counter causes a notice for operators. The limits are those of
// DCGM's health check: any replay or recovery, and 100 wrong checksums.
var linkErrorRates = map[gpu.Quantity]float64{gpu.NVLinkReplays: 0, gpu.NVLinkRecoveries: 0, gpu.NVLinkCRCErrors: 100}

// linkErrors has the recent values of the error counters of one GPU. An increase is measured between the two stored
// samples, "earlier" and "previous"; the present sample only confirms it.
type linkErrors struct {
	earlier, previous counterSample
	history           flap.History
	cleared           gpu.Epoch
}

type counterSample struct {
	at     time.Duration
	values map[gpu.Quantity]float64
}

// errorNotices returns a notice if the links of a GPU have had errors lately. An increase counts only if the next sample
// confirms the increase. cleared identifies an operator's latest order to clear the faults of the GPU; a new order
// discards the samples.
func (s *linkState) errorNotices(device string, cleared gpu.Epoch, values map[gpu.Quantity]float64, inventory *gpu.Inventory, now time.Duration) []gpu.Notice {
	if s.errors == nil {
		s.errors = map[string]*linkErrors{}
	}

	e := s.errors[device]
	if e == nil || e.cleared != cleared {
		e = &linkErrors{cleared: cleared}
		s.errors[device] = e
	}

	hasErrors := false
	for q, rate := range linkErrorRates {
		base, hasBase := e.earlier.values[q]
		increase := min(e.previous.values[q], values[q]) - base
		if hasBase && increase > rate*max(1, (e.previous.at-e.earlier.at).Seconds()) {
			hasErrors = true
		}
	}

	e.earlier = e.previous
	e.previous = counterSample{now, values}

	// NVLinks has no entry if the links don't matter: for the only GPU of a host, or a GPU in MIG mode.
	links, judged := inventory.NVLinks[device]
	if !e.history.Observe(linkErrorHold, bootMoment(now), hasErrors) || !judged {
		return nil
	}

	return []gpu.Notice{{
		Reason: "nvlink_errors",
		Text: message.New("NVLink errors in the last hour may slow down multi-GPU runs").
			AdviseFromTable(links.Advice),
	}}
}
