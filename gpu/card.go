package gpu

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"berth/internal/message"
)

// Card is the history of one physical GPU in all hosts. Faults of its MIG devices count as faults of the GPU.
type Card struct {
	UUID      string `json:"uuid"`
	Model     string `json:"model"`
	Vendor    string `json:"vendor"`
	Simulated bool   `json:"simulated,omitempty"`
	Board     Board  `json:"board"`
	// Place is where the card is, or where the card was last.
	Place        CardPlace   `json:"place"`
	LeftAt       time.Time   `json:"left_at,omitzero" doc:"when the card was removed from its node; absent if it's still installed"`
	Faults       int         `json:"faults" doc:"total number of faults attributed to the card"`
	RecentFaults int         `json:"recent_faults" doc:"number of faults counted in the last 30 days"`
	Replace      string      `json:"replace,omitempty" doc:"reason to replace the card, if any"`
	Entries      []CardEntry `json:"entries" doc:"card history, oldest first"`
	// ReviewAt is the time at which Replace changes without a new entry; zero: never.
	ReviewAt time.Time `json:"-"`
}

// CardPlace is the slot of a card, and the software that drives the card there.
type CardPlace struct {
	Host          string `json:"node_name" cbor:"1,keyasint"`
	Index         int    `json:"index" cbor:"2,keyasint"`
	PCIBusID      string `json:"pci_bus_id,omitempty" cbor:"3,keyasint,omitempty"`
	DriverVersion string `json:"driver_version,omitempty" cbor:"4,keyasint,omitempty"`
}

// CardEntry is an entry in the history of a card. An entry of the kind CardFault is an incident: a fault, together with
// the faults that follow before the card works again, or that come back within an hour.
type CardEntry struct {
	Kind   CardEntryKind `json:"kind" cbor:"1,keyasint"`
	At     time.Time     `json:"at" cbor:"2,keyasint"`
	Place  CardPlace     `json:"place" cbor:"3,keyasint"`
	Note   string        `json:"note,omitempty" cbor:"4,keyasint,omitempty" doc:"details for history entries other than faults; may include usernames and operator comments"`
	Repair Repair        `json:"repair,omitempty" cbor:"9,keyasint,omitempty" doc:"action taken (repair entries only)"`

	Findings   []Notice  `json:"findings,omitempty" cbor:"5,keyasint,omitempty" doc:"what the driver or health check found, oldest first (faults only)"`
	EndedAt    time.Time `json:"ended_at,omitzero" cbor:"6,keyasint,omitzero" doc:"when the fault cleared; absent if it's still active or the card was removed first"`
	Returns    int       `json:"returns,omitempty" cbor:"7,keyasint,omitempty" doc:"number of times the fault recurred within an hour of clearing on its own"`
	NotCounted string    `json:"not_counted,omitempty" cbor:"8,keyasint,omitempty" doc:"why the fault is excluded from the card's fault count, if it is"`
}

// IsAboutDrain reports whether the entry is the beginning, a change or the end of a drain.
func (e CardEntry) IsAboutDrain() bool { return e.Kind == CardDrained || e.Kind == CardEnabled }

// CardEntryKind is the kind of a CardEntry.
type CardEntryKind string

// The kinds of entries.
const (
	CardInstalled    CardEntryKind = "installed"
	CardRemoved      CardEntryKind = "removed"
	CardFault        CardEntryKind = "fault"
	CardCleared      CardEntryKind = "cleared"
	CardDrained      CardEntryKind = "drained"
	CardEnabled      CardEntryKind = "enabled"
	CardRepaired     CardEntryKind = "repaired"
	CardRepairFailed CardEntryKind = "repair_failed"
)

// A card should be replaced after ReplaceAfterFaults incidents within FaultWindowDays.
const (
	ReplaceAfterFaults = 3
	FaultWindowDays    = 30
	faultWindow        = FaultWindowDays * 24 * time.Hour
)

// ReasonReplace is the reason of the notice about a card that should be replaced. Only the cluster gives this notice.
const ReasonReplace = "replace"

// NewCard joins the records that different nodes have of one GPU, and decides whether the card should be replaced.
// records must not be empty.
func NewCard(records []*CardRecord, now time.Time) *Card {
	records = slices.Clone(records)
	slices.SortStableFunc(records, func(a, b *CardRecord) int { return a.Since.Compare(b.Since) })
	c, current := &Card{UUID: records[0].UUID}, records[0]
	for _, r := range records { // a later host can't give the card another identity
		c.Model, c.Vendor, c.Simulated = cmp.Or(c.Model, r.Model), cmp.Or(c.Vendor, r.Vendor), records[0].Simulated
		c.Board.Serial, c.Board.PartNumber = cmp.Or(c.Board.Serial, r.Board.Serial), cmp.Or(c.Board.PartNumber, r.Board.PartNumber)
		c.Entries = append(c.Entries, r.Entries...)
		if r.IsInHost() || !current.IsInHost() && !r.LeftAt.Before(current.LeftAt) {
			current = r
		}
	}
	c.Board.Firmware, c.Place, c.LeftAt = current.Board.Firmware, current.Place, current.LeftAt
	slices.SortStableFunc(c.Entries, func(a, b CardEntry) int { return a.At.Compare(b.At) })
	c.countFaults(now)
	if current.HasDefect {
		c.Replace, c.ReviewAt = "permanent defect", time.Time{}
	}
	return c
}

// countFaults sets the numbers of faults, and sets Replace and ReviewAt if too many faults are recent.
func (c *Card) countFaults(now time.Time) {
	var firstExpiry time.Time
	for i := range c.Entries {
		e := &c.Entries[i]
		if e.Kind != CardFault || e.NotCounted != "" {
			continue
		}
		c.Faults++
		if expiry := e.At.Add(faultWindow); expiry.After(now) {
			c.RecentFaults++
			firstExpiry = cmp.Or(firstExpiry, expiry)
		}
	}
	if c.RecentFaults >= ReplaceAfterFaults {
		c.Replace, c.ReviewAt = fmt.Sprintf("%d faults in %d days", c.RecentFaults, FaultWindowDays), firstExpiry
	}
}

// Notices returns the notice about the replacement of the card, if the card should be replaced.
func (c *Card) Notices() []Notice {
	if c.Replace == "" {
		return nil
	}
	return []Notice{{Reason: ReasonReplace, Text: message.New("card should be replaced (%s)", c.Replace).
		Advise("To export a report for a warranty claim: `berth admin device export %s`", c.UUID)}}
}
