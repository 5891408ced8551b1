package devices

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"berth/gpu"
	"berth/model/message"
)

// If gpu.NeedsConfirmation is true, a finding counts only after confirmReadings readings in a row, which must span
// confirmTime. While a run waits for its start, quickConfirmTime is enough for a fault.
const (
	confirmReadings  = 3
	confirmTime      = 20 * time.Second
	quickConfirmTime = 2 * time.Second
)

// A finding that has begun or changed flapChanges times within flapWindow ends only after flapHold without the finding.
const (
	flapChanges = 3
	flapWindow  = 30 * time.Minute
	flapHold    = 5 * time.Minute
	flapNote    = "this comes and goes, and counts until it has stayed away for 5 minutes"
)

// fabricStartTime is the time after a boot in which a fabric that isn't set up is no alarm.
const fabricStartTime = 5 * time.Minute

var fabricStarting = gpu.Fault{Reason: gpu.ReasonFabricStarting,
	Text: message.New("the switches between the GPUs aren't set up yet").
		Advise("runs start when the fabric manager is ready")}

// findings turns the readings of one GPU into a steady fault and steady notices. The key is the reason. All times are
// on the boot clock.
type findings map[string]*finding

// finding is a fault or a notice that readings have shown.
type finding struct {
	isNotice        bool
	reported        gpu.Fault // the zero value: not confirmed yet, or ended
	isHeld          bool      // the finding is reported although a reading was without the finding
	readings        int       // in a row with the finding, up to the latest reading
	since, lastSeen time.Duration
	changes         []time.Duration // the latest, at most flapChanges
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

// add updates the findings with the next reading. isUrgent says that a run waits for its start.
func (all findings) add(r *gpu.Reading, now time.Duration, isUrgent bool) {
	seen := map[string]gpu.Fault{}
	note := func(value gpu.Fault, isNotice bool) {
		seen[value.Reason], all[value.Reason] = value, cmp.Or(all[value.Reason], &finding{isNotice: isNotice})
	}
	if r.Fault != (gpu.Fault{}) {
		note(r.Fault, false /* isNotice */)
	}
	for _, n := range r.Notices {
		note(gpu.Fault{Reason: n.Reason, Text: n.Text}, true /* isNotice */)
	}
	for reason, value := range seen {
		all[reason].see(value, now, isUrgent)
	}
	// A reading has only one fault. So an unconfirmed fault may hide a milder fault, which hasn't ended.
	mayHide := r.Fault != gpu.Fault{} && all[r.Fault.Reason].reported == gpu.Fault{}
	for reason, f := range all {
		if _, isSeen := seen[reason]; !isSeen && (!mayHide || f.isNotice || f.reported.Severity != gpu.Worn) {
			f.miss(now)
		}
	}
}

// see updates the finding after a reading that shows the finding.
func (f *finding) see(value gpu.Fault, now time.Duration, isUrgent bool) {
	if f.readings++; f.readings == 1 {
		f.since = now
	}
	f.lastSeen = now
	switch {
	case f.reported == gpu.Fault{}:
		if gpu.NeedsConfirmation(value.Reason) && !f.isConfirmed(isUrgent && !f.isNotice) {
			return
		}
		f.noteChange(now)
	case f.isHeld && f.readings == 1:
		f.noteChange(now)
	case value == f.reported || value.Reason == gpu.ReasonFabricDown:
	case f.isFlapping(now):
		return
	default:
		f.noteChange(now)
	}
	isNew := f.reported.Reason != gpu.ReasonFabricDown && !f.isConfirmed(false /* isQuick */) && !f.isFlapping(now)
	if value.Reason == gpu.ReasonFabricDown && (now < fabricStartTime || isNew) {
		value = fabricStarting
	}
	if f.isHeld = f.isHeld && f.isFlapping(now); !f.isHeld || f.reported == fabricStarting {
		f.reported = value
	}
}

// miss updates the finding after a reading that doesn't show the finding.
func (f *finding) miss(now time.Duration) {
	f.readings = 0
	if f.isHeld = f.isFlapping(now) && now-f.lastSeen < flapHold; !f.isHeld {
		f.reported = gpu.Fault{}
	}
}

func (f *finding) isConfirmed(isQuick bool) bool {
	lasted := f.lastSeen - f.since
	return f.readings >= confirmReadings && (lasted >= confirmTime || isQuick && lasted >= quickConfirmTime)
}

func (f *finding) noteChange(now time.Duration) {
	f.changes = append(f.changes, now)
	f.changes = f.changes[max(0, len(f.changes)-flapChanges):]
}

// isFlapping reports whether the finding has changed too often. isFlapping is never true for a recovery action, because
// charges and evictions must follow the driver at once.
func (f *finding) isFlapping(now time.Duration) bool {
	return len(f.changes) == flapChanges && now-f.changes[0] < flapWindow && f.reported.Reason != gpu.ReasonRecoveryAction
}

// result returns the fault with the most effect on runs, and the notices in order of reason.
func (all findings) result() (worst gpu.Fault, notices []gpu.Notice) {
	for _, reason := range slices.Sorted(maps.Keys(all)) {
		f := all[reason]
		value := f.reported
		if value == (gpu.Fault{}) {
			continue
		}
		if f.isHeld {
			value.Text = value.Also(flapNote)
		}
		if f.isNotice {
			notices = append(notices, gpu.Notice{Reason: value.Reason, Text: value.Text})
		} else if worst == (gpu.Fault{}) || value.Outranks(worst) {
			worst = value
		}
	}
	return worst, notices
}

// hasUnconfirmed reports whether the latest reading has a finding for which isWanted is true, and that further readings
// must confirm.
func (all findings) hasUnconfirmed(isWanted func(*finding) bool) bool {
	for _, f := range all {
		if f.readings > 0 && (f.reported == gpu.Fault{} || f.reported == fabricStarting) && isWanted(f) {
			return true
		}
	}
	return false
}
