package billing

import (
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Ledger records each run's costs by day, generation and rate. A new generation starts when a spending limit is set on
// a workspace that had none, and the limit counts only that generation's costs.
//
// There are two kinds of entries:
//   - A time entry records the cost of running on a node. An active run's time entry for the current day is called
//     open. It's kept in the run's Meter, so that a charge doesn't have to write to this table. Posting an entry moves
//     it from the meter to this table.
//   - A step entry records the cost of the calls (steps) that an external run, which runs outside the cluster, makes to
//     one language model. Step entries become final when the run's meter is closed.
var Ledger = &memdb.Table[model.LedgerEntry]{
	Name: "ledger",
	Indexes: []memdb.Index[model.LedgerEntry]{
		{Name: "id", Key: ledgerKey},
		{Name: "day", Key: func(e *model.LedgerEntry) []byte {
			return memdb.Key(e.Workspace, DayKey(e.Day), e.Run, e.Generation, e.Model, rateKey(e.Rate))
		}},
	},
}

func ledgerKey(e *model.LedgerEntry) []byte {
	return memdb.Key(e.Run, DayKey(e.Day), e.Generation, e.Model, rateKey(e.Rate))
}

func rateKey(rate int64) uint64 { return uint64(rate) } // #nosec G115 -- not negative

// Usage is the sum of one day's ledger entries that share a workspace, user, project, GPU type and model. It doesn't
// include the open entries in the meters. The sums remain after DeleteEntries has deleted the entries.
type Usage struct {
	Workspace string    `cbor:"1,keyasint"`
	Day       model.Day `cbor:"2,keyasint"`
	User      string    `cbor:"3,keyasint,omitempty"`
	Project   string    `cbor:"4,keyasint,omitempty"`
	GPUType   string    `cbor:"5,keyasint,omitempty"`
	Spent     int64     `cbor:"6,keyasint,omitempty"` // micro-USD
	MS        int64     `cbor:"7,keyasint,omitempty"` // charged run time
	GPUMS     int64     `cbor:"8,keyasint,omitempty"` // MS weighted by the number of GPUs
	Runs      int64     `cbor:"9,keyasint,omitempty"`

	// These are set only for steps.
	Model            string `cbor:"10,keyasint,omitempty"`
	PromptTokens     int64  `cbor:"11,keyasint,omitempty"`
	CompletionTokens int64  `cbor:"12,keyasint,omitempty"`

	// Time on idle and broken GPUs. IdleSpent is included in Spent.
	IdleGPUMS   int64 `cbor:"13,keyasint,omitempty"`
	IdleSpent   int64 `cbor:"14,keyasint,omitempty"`
	BrokenGPUMS int64 `cbor:"15,keyasint,omitempty"`

	// hour is the start of the hour for hourly usage, and zero for a whole day.
	hour time.Time
}

func (u *Usage) key() []byte {
	return memdb.Key(u.Workspace, DayKey(u.Day), u.User, u.Project, u.GPUType, u.Model)
}

// add adds o's amounts to u if sign is 1, and subtracts them if sign is -1.
func (u *Usage) add(o *Usage, sign int64) {
	u.Spent += sign * o.Spent
	u.MS += sign * o.MS
	u.GPUMS += sign * o.GPUMS
	u.Runs += sign * o.Runs
	u.PromptTokens += sign * o.PromptTokens
	u.CompletionTokens += sign * o.CompletionTokens
	u.IdleGPUMS += sign * o.IdleGPUMS
	u.IdleSpent += sign * o.IdleSpent
	u.BrokenGPUMS += sign * o.BrokenGPUMS
}

// UsageSums is the table of daily usage.
var UsageSums = memdb.NewTable("usage", (*Usage).key)

// LedgerEntry returns the meter's open entry as a ledger row.
func (m *Meter) LedgerEntry() *model.LedgerEntry {
	e := &model.LedgerEntry{
		Run:            m.Run,
		Instance:       m.Instance,
		Workspace:      m.Workspace,
		User:           m.User,
		Project:        m.Project,
		Kind:           m.Kind,
		GPUType:        m.GPUType,
		Day:            m.OpenEntry.Day,
		Generation:     m.OpenEntry.Generation,
		Rate:           m.rateOf(m.OpenEntry.Period),
		Amount:         m.OpenEntry.Amount,
		MS:             m.OpenEntry.MS,
		ChargedThrough: m.ChargedMS,
		Unused:         m.OpenEntry.Unused,
	}
	if e.Unused.BrokenMS > 0 {
		e.BrokenReason = m.ExplainBrokenTime()
	}
	return e
}

func (m *Meter) hasOpenEntry() bool { return m.OpenEntry != OpenEntry{} }

// openEntryUsage returns what the meter's open entry contributes to the daily usage.
func (m *Meter) openEntryUsage() *Usage {
	o := &m.OpenEntry
	return &Usage{
		Workspace:   m.Workspace,
		Day:         o.Day,
		User:        m.User,
		Project:     m.Project,
		GPUType:     m.GPUType,
		Spent:       o.Amount,
		MS:          o.MS,
		GPUMS:       GPUTime(o.MS, m.GPUMilli),
		Runs:        1,
		IdleGPUMS:   GPUTime(o.Unused.IdleMS, m.GPUMilli),
		IdleSpent:   model.Cost(m.rateOf(o.Period), o.Unused.IdleMS),
		BrokenGPUMS: GPUTime(o.Unused.BrokenMS, m.GPUMilli),
	}
}

// GPUTime converts run time to GPU time, both in ms. For example, 1000 ms on half a GPU (gpuMilli 500) is 500 ms.
func GPUTime(ms, gpuMilli int64) int64 { return ms * gpuMilli / 1000 }

// switchEntry posts m's open entry and opens the one for another day, generation or rate.
func (b *Books) switchEntry(m *Meter, day model.Day, generation uint64) {
	b.postEntry(m)
	m.OpenEntry = OpenEntry{Day: day, Generation: generation, Period: m.periodAt(m.ChargedMS)}

	// The new entry may be in the ledger already, in which case it moves back into the meter. That happens if a
	// spending limit is set and removed on the same day, because the run then returns to generation 0 (no limit).
	posted := Ledger.Get(b.state, "id", m.Run, DayKey(day), generation, "", rateKey(m.rateOf(m.OpenEntry.Period)))
	if posted == nil {
		return
	}
	m.OpenEntry.Amount = posted.Amount
	m.OpenEntry.MS = posted.MS
	m.OpenEntry.Unused = posted.Unused
	b.addUsage(m.openEntryUsage(), -1 /* sign */)
	Ledger.Delete(b.out, posted)
}

// postEntry moves m's open entry, if it has one, to the ledger.
func (b *Books) postEntry(m *Meter) {
	if !m.hasOpenEntry() {
		return
	}

	e := m.LedgerEntry()
	e.Final = true
	Ledger.Put(b.out, e)
	b.addUsage(m.openEntryUsage(), 1 /* sign */)
	m.OpenEntry = OpenEntry{}
}

// addUsage adds u to the daily usage if sign is 1, and subtracts it if sign is -1.
func (b *Books) addUsage(u *Usage, sign int64) {
	empty := Usage{
		Workspace: u.Workspace,
		Day:       u.Day,
		User:      u.User,
		Project:   u.Project,
		GPUType:   u.GPUType,
		Model:     u.Model,
	}
	sum := openRow(b, b.usage, string(u.key()), UsageSums, empty)
	sum.add(u, sign)
}

// closeEntries posts a run's last time entry, finalizes its step entries, and returns the total cost of all entries.
func (b *Books) closeEntries(m *Meter) (cost int64) {
	b.postEntry(m)
	for e := range Ledger.Scan(b.state, "id", m.Run) {
		cost += e.Amount
		if !e.Final {
			final := *e
			final.Final = true
			Ledger.Put(b.out, &final)
		}
	}
	return cost
}

// DeleteEntries deletes the ledger entries of an old run that's being removed from the state. No spending is lost,
// because the daily usage and the workspace's account keep the totals.
func (b *Books) DeleteEntries(run string) {
	for e := range Ledger.Scan(b.state, "id", run) {
		b.openAccount(e.Workspace).FoldedSpent += e.Amount
		Ledger.Delete(b.out, e)
	}
}

// activeMeters returns a workspace's meters, or all meters if workspace is empty.
func (b *Books) activeMeters(workspace string) iter.Seq[*Meter] {
	if workspace == "" {
		return Meters.All(b.state)
	}
	return func(yield func(*Meter) bool) {
		for r := range b.state.ActiveRuns(workspace) {
			if m := Meters.Get(b.state, r.ID); m != nil && !yield(m) {
				return
			}
		}
	}
}

// Ledger returns a workspace's ledger entries for the days from since through until, inclusive. An empty workspace
// means all workspaces, and a day of 0 means no bound. The open entries of active runs come last.
func (b *Books) Ledger(workspace string, since, until model.Day) iter.Seq[*model.LedgerEntry] {
	isWithin := func(d model.Day) bool {
		return (since == 0 || d >= since) && (until == 0 || d <= until)
	}

	return func(yield func(*model.LedgerEntry) bool) {
		for e := range Ledger.Scan(b.state, "day", workspacePrefix(workspace)...) {
			if isWithin(e.Day) && !yield(e) {
				return
			}
		}

		for m := range b.activeMeters(workspace) {
			if m.hasOpenEntry() && isWithin(m.OpenEntry.Day) && !yield(m.LedgerEntry()) {
				return
			}
		}
	}
}

// RunLedger returns a run's entries in the Ledger table. That leaves out the open entry in its meter.
func (b *Books) RunLedger(run string) iter.Seq[*model.LedgerEntry] {
	return Ledger.Scan(b.state, "id", run)
}

// workspacePrefix returns the key prefix that selects a workspace's rows, or all rows if workspace is empty.
func workspacePrefix(workspace string) []any {
	if workspace == "" {
		return nil
	}
	return []any{workspace}
}
