package gpu

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"berth/internal/message"
)

// CardRecord is the part of the history of a card (a physical GPU) that one node has reported. A node changes only its
// own records, so no node can falsify or displace what other nodes have reported. The methods clone slices before they
// change them, because copies of a record share the slices. Faults are stored as incidents: one entry of the kind
// CardFault has all faults until the card works again.
type CardRecord struct {
	UUID      string      `cbor:"1,keyasint"`
	Node      string      `cbor:"2,keyasint"`
	Model     string      `cbor:"3,keyasint,omitempty"`
	Vendor    string      `cbor:"4,keyasint,omitempty"`
	Simulated bool        `cbor:"5,keyasint,omitempty"`
	Board     Board       `cbor:"6,keyasint,omitzero"`
	Place     CardPlace   `cbor:"7,keyasint"`
	Since     time.Time   `cbor:"8,keyasint"`          // when the node listed the card first
	LeftAt    time.Time   `cbor:"9,keyasint,omitzero"` // zero: the card is in the host
	Entries   []CardEntry `cbor:"10,keyasint"`         // the oldest first
	// FaultBoot is the id of the boot in which the latest fault began or returned. IsTreated says that an operator has
	// cleared or repaired the card since.
	FaultBoot string `cbor:"11,keyasint,omitempty"`
	IsTreated bool   `cbor:"12,keyasint,omitempty"`
	// HasDefect says that the driver has shown a permanent defect, and that the card hasn't worked since.
	HasDefect bool `cbor:"13,keyasint,omitempty"`
}

// Bounds of a CardRecord.
const (
	MaxCardEntries  = 48
	MaxCardFindings = 4   // of an entry
	MaxCardText     = 400 // bytes of a note or a message
)

const (
	// returnTime is how long after the end of an incident a returning fault still belongs to that incident.
	returnTime = time.Hour
	// togetherTime is the time in which all GPUs of a host must get the same fault for the host to count as the cause.
	togetherTime = 2 * time.Minute
)

// Values of CardEntry.NotCounted. berth counts the incidents of a card to advise when to replace it. These values say why
// an incident doesn't count.
const (
	causeIsHost    = "all GPUs on the node failed at the same time"
	causeIsUnclear = "may have been caused by a link, another GPU or the node"
)

// IsInHost reports whether the card is in the host of this record.
func (r *CardRecord) IsInHost() bool { return r.LeftAt.IsZero() }

// Describe stores what a node says about a card that is in its host. The first serial number stays.
func (r *CardRecord) Describe(info *Info, host, driverVersion string, at time.Time) {
	r.Model, r.Vendor, r.Simulated = info.Model, info.Vendor, info.Simulated
	r.Board = Board{cmp.Or(r.Board.Serial, info.Board.Serial), cmp.Or(info.Board.PartNumber, r.Board.PartNumber), cmp.Or(info.Board.Firmware, r.Board.Firmware)}
	r.Place = CardPlace{host, info.Index, info.PCIBusID, cmp.Or(driverVersion, r.Place.DriverVersion)}
	if r.Since.IsZero() || !r.IsInHost() {
		r.Since, r.LeftAt = cmp.Or(r.Since, at), time.Time{}
		r.AddEntry(CardInstalled, "", at)
	}
}

// Leave stores that the card isn't in the host any more.
func (r *CardRecord) Leave(why string, at time.Time) {
	if r.IsInHost() {
		r.LeftAt = at
		r.AddEntry(CardRemoved, why, at)
	}
}

// AddEntry appends an entry. In a full record, half of the room is for faults, and half for other entries. Of the
// other entries, drains are deleted first, so that a program which drains a GPU again and again displaces no fault and no repair.
func (r *CardRecord) AddEntry(kind CardEntryKind, note string, at time.Time) {
	r.Entries = append(slices.Clone(r.Entries), CardEntry{Kind: kind, At: at, Place: r.Place, Note: cutCardText(note)})
	r.IsTreated = r.IsTreated || kind == CardCleared || kind == CardRepaired
	if len(r.Entries) > MaxCardEntries {
		dropsFault := r.CountFaults() > MaxCardEntries/2
		oldest := slices.IndexFunc(r.Entries, func(e CardEntry) bool { return (e.Kind == CardFault) == dropsFault })
		if drain := slices.IndexFunc(r.Entries[:MaxCardEntries], CardEntry.IsAboutDrain); drain >= 0 && !dropsFault {
			oldest = drain
		}
		r.Entries = slices.Delete(r.Entries, oldest, oldest+1)
	}
}

// CountFaults returns the number of incidents in the record.
func (r *CardRecord) CountFaults() (n int) {
	for i := range r.Entries {
		if r.Entries[i].Kind == CardFault {
			n++
		}
	}
	return n
}

// latestFault returns the latest incident; nil: the card has no incident.
func (r *CardRecord) latestFault() *CardEntry {
	for i := range slices.Backward(r.Entries) {
		if r.Entries[i].Kind == CardFault {
			return &r.Entries[i]
		}
	}
	return nil
}

// FaultEndedAt returns the end of the latest incident; zero: there is no incident, or the incident goes on.
func (r *CardRecord) FaultEndedAt() time.Time {
	if e := r.latestFault(); e != nil {
		return e.EndedAt
	}
	return time.Time{}
}

// SetFaults stores the present faults of the GPU and its MIG devices, and reports whether a new incident has begun.
func (r *CardRecord) SetFaults(faults []Fault, bootID string, at time.Time) (isNew bool) {
	r.Entries = slices.Clone(r.Entries)
	r.endIncident(faults, at)
	// own has the faults that the card itself may have caused.
	own := slices.DeleteFunc(slices.Clone(faults), func(f Fault) bool { return !f.IsInHistory() })
	if len(own) == 0 {
		return false
	}
	counts := slices.ContainsFunc(own, Fault.CountsAgainstCard)
	// SingleGPUOnly means that the GPU works alone, but not together with other GPUs.
	onlyLinksFail := !slices.ContainsFunc(own, func(f Fault) bool { return f.Severity != SingleGPUOnly })
	incident := r.latestFault()
	isUnclear := incident != nil && incident.NotCounted == causeIsUnclear
	isRecent := incident != nil && !r.IsTreated && r.FaultBoot == bootID && at.Sub(incident.EndedAt) < returnTime
	mayReopen := isRecent && (!isUnclear || !counts) // a fault that counts never joins an incident with an unclear cause
	switch {
	case incident != nil && incident.EndedAt.IsZero(): // the incident goes on
	// Only the latest incident can be reopened. If a link that stays down got a new entry here, a return of the card's
	// recent fault would count as another incident.
	case mayReopen && !isUnclear && onlyLinksFail:
		return false
	case mayReopen && (incident.NotCounted == "" || incident.Findings[0].Reason == own[0].Reason):
		incident.EndedAt = time.Time{}
		incident.Returns++
	default:
		r.AddEntry(CardFault, "", at)
		r.FaultBoot, r.IsTreated = bootID, false
		incident, isNew = r.latestFault(), true
		if !counts {
			incident.NotCounted = causeIsUnclear
		}
	}
	for _, f := range own {
		incident.addFinding(f)
		r.HasDefect = r.HasDefect || f.IsDefect()
	}
	return isNew
}

// endIncident ends the latest incident if the card works again. During a test or a failure of the host, nobody knows
// whether the card works, so the incident goes on. A link can be down for months while the card is in use, so the faults
// that count against the card get incidents of their own, which end although the link stays down.
func (r *CardRecord) endIncident(faults []Fault, at time.Time) {
	incident := r.latestFault()
	if incident == nil || !incident.EndedAt.IsZero() {
		return
	}
	isUnclear := incident.NotCounted == causeIsUnclear
	goesOn := func(f Fault) bool { return f.Reason != ReasonHeldByOther && (isUnclear || f.Severity != SingleGPUOnly) }
	switch {
	case !slices.ContainsFunc(faults, goesOn):
		incident.EndedAt, r.HasDefect = at, false
	case isUnclear && slices.ContainsFunc(faults, Fault.CountsAgainstCard):
		incident.EndedAt = at
	}
}

// addFinding stores the latest cause for each reason; advice would be out of date in a history.
// In a full list, a defect takes the last place.
func (e *CardEntry) addFinding(f Fault) {
	finding, findings := Notice{Reason: f.Reason, Text: message.Plain(cutCardText(f.Brief()))}, slices.Clone(e.Findings)
	switch i := slices.IndexFunc(findings, func(n Notice) bool { return n.Reason == f.Reason }); {
	case i >= 0:
		findings[i] = finding
	case len(findings) < MaxCardFindings:
		findings = append(findings, finding)
	case f.IsDefect():
		findings[len(findings)-1] = finding
	}
	e.Findings = findings
}

// AreFaultyTogether reports whether several cards have all just got the same fault.
func AreFaultyTogether(records []*CardRecord, at time.Time) bool {
	for _, r := range records {
		e := r.latestFault()
		if e == nil || at.Sub(e.At) > togetherTime || e.Findings[0].Reason != records[0].latestFault().Findings[0].Reason {
			return false
		}
	}
	return len(records) > 1
}

// BlameHost marks the latest incident as a fault of the whole host, if the incident counts.
func (r *CardRecord) BlameHost() {
	r.Entries = slices.Clone(r.Entries)
	incident := r.latestFault()
	incident.NotCounted = cmp.Or(incident.NotCounted, causeIsHost)
}

// Redate corrects the record after the clock was set back: it subtracts ahead from each time that is after now.
func (r *CardRecord) Redate(now time.Time, ahead time.Duration) {
	r.Entries = slices.Clone(r.Entries)
	times := []*time.Time{&r.Since, &r.LeftAt}
	for i := range r.Entries {
		times = append(times, &r.Entries[i].At, &r.Entries[i].EndedAt)
	}
	for _, at := range times {
		if at.After(now) {
			*at = at.Add(-ahead)
		}
	}
}

func cutCardText(text string) string {
	if len(text) <= MaxCardText {
		return text
	}
	return strings.ToValidUTF8(text[:MaxCardText-len("…")], "") + "…"
}
