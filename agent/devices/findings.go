package devices

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"berth/gpu"
	"berth/gpu/flap"
	"berth/internal/message"
	"berth/internal/words"
)

// findings turns the samples of one GPU into a steady fault and steady notices. The key is the reason. All times are
// on the boot clock.
// Two rules keep the result steady. Some findings begin only when several samples have confirmed them. A finding that
// comes and goes (flaps) is held: it stays reported until it has been absent for some time.
type findings map[string]*finding

// finding is a fault (which keeps new runs off the GPU) or a notice (which only informs) that samples have shown.
type finding struct {
	isNotice        bool
	reported        gpu.Fault // the zero value: not confirmed yet, or ended
	held            bool      // the finding is reported although a sample was without the finding
	samples         int       // in a row with the finding, up to the latest sample
	since, lastSeen time.Duration
	history         flap.History
}

// If gpu.NeedsConfirmation is true, a finding counts only after confirmSamples samples in a row, which must span
// confirmTime. While a run waits for its start, quickConfirmTime is enough for a fault.
const (
	confirmSamples   = 3
	confirmTime      = 20 * time.Second
	quickConfirmTime = 2 * time.Second
)

// findingHold is the rule for flapping. The first two times, a finding ends as soon as a sample lacks it. After it has
// begun or changed for the third time, it is held.
var findingHold = flap.Rule{FirstHold: 5 * time.Minute, FreeEpisodes: 2}

const flapNote = "This problem is intermittent and will clear if it doesn't recur for "

// bootMoment converts a time on the boot clock for package flap, which only compares times.
func bootMoment(now time.Duration) time.Time { return time.Unix(0, 0).Add(now) }

// fabricStartTime is the time after a boot in which it is normal that the fabric (the NVSwitches) isn't set up yet.
const fabricStartTime = 5 * time.Minute

var fabricStarting = gpu.Fault{
	Reason: gpu.ReasonFabricStarting,
	Text: message.New("NVSwitches are still initializing").
		Advise("Runs will start once Fabric Manager is ready"),
}

// newFindings returns the stored fault and notices as findings that need no new confirmation.
func newFindings(fault gpu.Fault, notices []gpu.Notice) findings {
	all := findings{}
	if fault != (gpu.Fault{}) && fault.Reason != gpu.ReasonFabricStarting {
		all[fault.Reason] = &finding{reported: fault}
	}
	for _, n := range notices {
		all[n.Reason] = &finding{isNotice: true, reported: gpu.Fault{Reason: n.Reason, Text: n.Text}}
	}
	return all
}

// add updates the findings with the next sample. urgent says that a run waits for its start.
func (all findings) add(r *gpu.Sample, now time.Duration, urgent bool) {
	seen := map[string]gpu.Fault{}
	note := func(value gpu.Fault, isNotice bool) {
		seen[value.Reason] = value
		all[value.Reason] = cmp.Or(all[value.Reason], &finding{isNotice: isNotice})
	}

	if r.Fault != (gpu.Fault{}) {
		note(r.Fault, false /* isNotice */)
	}

	for _, n := range r.Notices {
		note(gpu.Fault{Reason: n.Reason, Text: n.Text}, true /* isNotice */)
	}

	for reason, value := range seen {
		all[reason].see(value, now, urgent)
	}

	// A sample has only one fault. So an unconfirmed fault may hide a milder fault, which hasn't ended.
	mayHide := r.Fault != gpu.Fault{} && all[r.Fault.Reason].reported == gpu.Fault{}
	for reason, f := range all {
		mayBeHidden := mayHide && !f.isNotice && f.reported.Severity == gpu.Worn
		if _, isSeen := seen[reason]; !isSeen && !mayBeHidden {
			f.miss(now)
		}
	}
}

// see updates the finding after a sample that shows the finding.
func (f *finding) see(value gpu.Fault, now time.Duration, urgent bool) {
	f.samples++
	if f.samples == 1 {
		f.since = now
	}

	f.lastSeen = now
	reported := f.reported != gpu.Fault{}
	if !reported && gpu.NeedsConfirmation(value.Reason) && !f.isConfirmed(urgent && !f.isNotice) {
		return
	}

	f.history.Observe(f.rule(), bootMoment(now), true /* isSeen */)
	if reported && value != f.reported && value.Reason != gpu.ReasonFabricDown {
		if f.isFlapping() { // the report stays as it is, so that the changes don't fill the log
			return
		}
		f.history.BeginEpisode(bootMoment(now))
	}

	if value.Reason == gpu.ReasonFabricDown && f.mayFabricBeStarting(now) {
		value = fabricStarting
	}

	// A held finding keeps its report, unless that report only says that the fabric is starting.
	f.held = f.held && f.isFlapping()
	if !f.held || f.reported == fabricStarting {
		f.reported = value
	}
}

// mayFabricBeStarting reports whether a fabric that is down isn't a fault yet: the host has just booted, or the
// finding is new and unconfirmed.
func (f *finding) mayFabricBeStarting(now time.Duration) bool {
	isNew := f.reported.Reason != gpu.ReasonFabricDown && !f.isConfirmed(false /* isQuick */) && !f.isFlapping()
	return now < fabricStartTime || isNew
}

// miss updates the finding after a sample that doesn't show the finding.
func (f *finding) miss(now time.Duration) {
	f.samples = 0
	f.held = f.history.Observe(f.rule(), bootMoment(now), false /* isSeen */)
	if !f.held {
		f.reported = gpu.Fault{}
	}
}

func (f *finding) isConfirmed(isQuick bool) bool {
	lasted := f.lastSeen - f.since
	return f.samples >= confirmSamples && (lasted >= confirmTime || isQuick && lasted >= quickConfirmTime)
}

// rule returns how long the finding is held. A recovery action that the driver asks for is never held: this fault
// decides whether runs are charged or moved, so it must end as soon as the driver withdraws it.
func (f *finding) rule() flap.Rule {
	if f.reported.Reason == gpu.ReasonRecoveryAction {
		return flap.Rule{}
	}
	return findingHold
}

func (f *finding) isFlapping() bool { return f.history.Hold(f.rule()) > 0 }

// result returns the fault with the most effect on runs, and the notices in order of reason.
func (all findings) result() (worst gpu.Fault, notices []gpu.Notice) {
	for _, reason := range slices.Sorted(maps.Keys(all)) {
		f := all[reason]
		value := f.reported
		if value == (gpu.Fault{}) {
			continue
		}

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

// hasUnconfirmed reports whether the latest sample has a finding for which isWanted is true, and that further samples
// must confirm.
func (all findings) hasUnconfirmed(isWanted func(*finding) bool) bool {
	for _, f := range all {
		if f.samples > 0 && (f.reported == gpu.Fault{} || f.reported == fabricStarting) && isWanted(f) {
			return true
		}
	}
	return false
}
