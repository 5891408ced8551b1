package devices

import (
	"maps"
	"slices"
	"time"

	"berth/gpu"
	"berth/gpu/flap"
	"berth/internal/message"
	"berth/internal/words"
)

// findings smooths one GPU's samples (its periodic measurements) into a stable fault and stable notices. It's keyed by
// reason, the short code for a kind of problem. All times are on the boot clock.
//
// Two rules keep the result stable. Some findings are reported only after several samples have confirmed them. And a
// finding that flaps is held, which means that it stays reported until it has been absent for a while.
type findings map[string]*finding

// finding is a problem seen in samples: either a fault, which keeps new runs off the GPU, or a notice, which doesn't.
// It's in one of three states:
//
//   - Unreported (reported is zero): it hasn't been confirmed yet, or it has cleared.
//   - Reported: it's confirmed, and samples keep showing it.
//   - Held (reported, and held is set): it's flapping, and went missing from a sample. Its report stays the same, even
//     if it reappears, until it clears or stops counting as flapping.
//
// For example, a notice that comes and goes is reported and cleared twice. After its third appearance, it's held until
// it has been absent for five minutes (findingHold).
type finding struct {
	isNotice bool
	reported gpu.Fault // what's currently being reported
	held     bool
	// samples counts how many of the latest samples in a row have shown the finding.
	samples int
	// since and lastSeen are the times of the first and last of those samples.
	since, lastSeen time.Duration
	// history records how often the finding has come and gone.
	history flap.History
}

func (f *finding) isReported() bool { return f.reported != gpu.Fault{} }

// A finding that needs confirmation (gpu.NeedsConfirmation) must appear in confirmSamples samples in a row, spanning at
// least confirmTime. While a run is waiting to start, quickConfirmTime is enough to confirm a fault.
const (
	confirmSamples   = 3
	confirmTime      = 20 * time.Second
	quickConfirmTime = 2 * time.Second
)

// findingHold is the rule for flapping. The first two times, a finding clears as soon as a sample doesn't show it. Once
// it has appeared or changed a third time, it's held.
var findingHold = flap.Rule{FirstHold: 5 * time.Minute, FreeEpisodes: 2}

const flapNote = "This problem is intermittent and will clear if it doesn't recur for "

// bootMoment converts a time on the boot clock for package flap, which only compares times.
func bootMoment(now time.Duration) time.Time { return time.Unix(0, 0).Add(now) }

// fabricStartTime is how long after a boot it's normal for the fabric (the NVSwitches that connect a host's GPUs) not
// to be ready.
const fabricStartTime = 5 * time.Minute

// fabricStarting is reported instead of gpu.ReasonFabricDown while the fabric may simply not be ready yet.
var fabricStarting = gpu.Fault{
	Reason: gpu.ReasonFabricStarting,
	Text: message.New("NVSwitches are still initializing").
		Advise("Runs will start once Fabric Manager is ready"),
}

// newFindings turns a stored fault and notices back into findings that are already confirmed.
func newFindings(fault gpu.Fault, notices []gpu.Notice) findings {
	fs := findings{}
	if fault != (gpu.Fault{}) && fault.Reason != gpu.ReasonFabricStarting {
		fs[fault.Reason] = &finding{reported: fault}
	}
	for _, n := range notices {
		fs[n.Reason] = &finding{isNotice: true, reported: gpu.Fault{Reason: n.Reason, Text: n.Text}}
	}
	return fs
}

// add updates the findings from a new sample. Set urgent if a run is waiting to start.
func (fs findings) add(sample *gpu.Sample, now time.Duration, urgent bool) {
	// Update the findings that the sample shows. Notices are converted to Faults, so that one map can hold both.
	seen := map[string]gpu.Fault{}
	note := func(value gpu.Fault, isNotice bool) {
		seen[value.Reason] = value
		if fs[value.Reason] == nil {
			fs[value.Reason] = &finding{isNotice: isNotice}
		}
	}
	if sample.Fault != (gpu.Fault{}) {
		note(sample.Fault, false /* isNotice */)
	}
	for _, n := range sample.Notices {
		note(gpu.Fault{Reason: n.Reason, Text: n.Text}, true /* isNotice */)
	}

	for reason, value := range seen {
		fs[reason].markSeen(value, now, urgent)
	}

	// Update the findings that the sample doesn't show. A sample carries only one fault, so an unconfirmed fault may be
	// hiding a milder one (of severity gpu.Worn) that's still there. Don't count such a fault as absent.
	hasUnconfirmedFault := sample.Fault != gpu.Fault{} && !fs[sample.Fault.Reason].isReported()
	for reason, f := range fs {
		mayBeHidden := hasUnconfirmedFault && !f.isNotice && f.reported.Severity == gpu.Worn
		if _, ok := seen[reason]; !ok && !mayBeHidden {
			f.markAbsent(now)
		}
	}
}

// markSeen updates the finding after a sample that shows it.
func (f *finding) markSeen(value gpu.Fault, now time.Duration, urgent bool) {
	f.samples++
	if f.samples == 1 {
		f.since = now
	}
	f.lastSeen = now

	quick := urgent && !f.isNotice
	awaitsConfirmation := !f.isReported() && gpu.NeedsConfirmation(value.Reason) && !f.isConfirmed(quick)
	if awaitsConfirmation {
		return
	}

	f.history.Observe(f.rule(), bootMoment(now), true /* isSeen */)

	if value.Reason == gpu.ReasonFabricDown {
		// The report can switch between value and fabricStarting, which doesn't count toward flapping.
		if f.mayFabricBeStarting(now) {
			value = fabricStarting
		}
	} else if f.isReported() && value != f.reported {
		// The details have changed, which counts toward flapping just like a reappearance.
		if f.isFlapping() {
			return // keep the old report, so that the changes don't flood the log
		}
		f.history.StartEpisode(bootMoment(now))
	}

	if !f.isFlapping() {
		f.held = false
	}
	// A held finding keeps its report, unless that report only says that the fabric is starting.
	if !f.held || f.reported == fabricStarting {
		f.reported = value
	}
}

// mayFabricBeStarting reports whether it's too early to treat a fabric that's down as a fault.
func (f *finding) mayFabricBeStarting(now time.Duration) bool {
	if now < fabricStartTime {
		return true // the host has just booted
	}
	knownToBeDown := f.reported.Reason == gpu.ReasonFabricDown || f.isConfirmed(false /* quick */) || f.isFlapping()
	return !knownToBeDown
}

// markAbsent updates the finding after a sample that doesn't show it.
func (f *finding) markAbsent(now time.Duration) {
	f.samples = 0
	f.held = f.history.Observe(f.rule(), bootMoment(now), false /* isSeen */) // true until the hold time has passed
	if !f.held {
		f.reported = gpu.Fault{}
	}
}

// isConfirmed reports whether the finding has been seen often enough, and for long enough, to be reported.
func (f *finding) isConfirmed(quick bool) bool {
	needed := confirmTime
	if quick {
		needed = quickConfirmTime
	}
	return f.samples >= confirmSamples && f.lastSeen-f.since >= needed
}

// rule returns the finding's rule for flapping. A recovery action requested by the driver is never held. That fault
// decides whether runs are billed or moved, so it must clear as soon as the driver withdraws it.
func (f *finding) rule() flap.Rule {
	if f.reported.Reason == gpu.ReasonRecoveryAction {
		return flap.Rule{}
	}
	return findingHold
}

func (f *finding) isFlapping() bool { return f.history.Hold(f.rule()) > 0 }

// result returns the fault that affects runs the most, and the notices sorted by reason.
func (fs findings) result() (worst gpu.Fault, notices []gpu.Notice) {
	for _, reason := range slices.Sorted(maps.Keys(fs)) {
		f := fs[reason]
		if !f.isReported() {
			continue
		}

		value := f.reported
		if f.held {
			value.Text = value.Advise("%s%s", flapNote, words.Duration(f.history.Hold(f.rule())))
		}

		if f.isNotice {
			notices = append(notices, gpu.Notice{Reason: value.Reason, Text: value.Text})
		} else if worst == (gpu.Fault{}) || value.Outranks(worst) {
			worst = value
		}
	}
	return worst, notices
}

// hasUnconfirmed reports whether the latest sample shows a finding that matches isWanted and still needs confirmation.
func (fs findings) hasUnconfirmed(isWanted func(*finding) bool) bool {
	for _, f := range fs {
		unconfirmed := !f.isReported() || f.reported == fabricStarting
		if f.samples > 0 && unconfirmed && isWanted(f) {
			return true
		}
	}
	return false
}
