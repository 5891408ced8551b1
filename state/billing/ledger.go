package billing

import (
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// Ledger has the costs of each run, by day and by generation. A new generation begins when a workspace without a spending
// limit gets one; the limit counts only the costs of its generation.
//
// A time entry has the cost of running on a node. For the current day of an active run, this entry is "open": it is in
// the run's Meter, so that a charge changes no row of this table.
//
// A step entry has the cost of the calls (steps) that a program outside of berth has made to one language model. Step
// entries are final once the run's meter is closed.
var Ledger = &memdb.Table[model.LedgerEntry]{
	Name: "ledger",
	Indexes: []memdb.Index[model.LedgerEntry]{
		{Name: "id", Key: ledgerKey},
		{Name: "day", Key: func(e *model.LedgerEntry) []byte {
			return memdb.Key(e.Workspace, DayKey(e.Day), e.Run, e.Generation, e.Model)
		}},
	},
}

func ledgerKey(e *model.LedgerEntry) []byte {
	return memdb.Key(e.Run, DayKey(e.Day), e.Generation, e.Model)
}

// Usage sums the ledger entries of a day with equal workspace, user, project, GPU type and model, except the time
// entries in the meters. The sums stay when DeleteEntries deletes the entries.
type Usage struct {
	Workspace string    `cbor:"1,keyasint"`
	Day       model.Day `cbor:"2,keyasint"`
	User      string    `cbor:"3,keyasint,omitempty"`
	Project   string    `cbor:"4,keyasint,omitempty"`
	GPUType   string    `cbor:"5,keyasint,omitempty"`
	Spent     int64     `cbor:"6,keyasint,omitempty"` // micro-USD
	MS        int64     `cbor:"7,keyasint,omitempty"`
	GPUMS     int64     `cbor:"8,keyasint,omitempty"`
	Runs      int64     `cbor:"9,keyasint,omitempty"`
	// For steps:
	Model            string `cbor:"10,keyasint,omitempty"`
	PromptTokens     int64  `cbor:"11,keyasint,omitempty"`
	CompletionTokens int64  `cbor:"12,keyasint,omitempty"`
	// For idle and broken GPUs. IdleSpent is a part of Spent.
	IdleGPUMS   int64 `cbor:"13,keyasint,omitempty"`
	IdleSpent   int64 `cbor:"14,keyasint,omitempty"`
	BrokenGPUMS int64 `cbor:"15,keyasint,omitempty"`

	hour time.Time // beginning of the hour; zero: the usage of the whole day
}

func (u *Usage) key() []byte {
	return memdb.Key(u.Workspace, DayKey(u.Day), u.User, u.Project, u.GPUType, u.Model)
}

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

// UsageSums has the usage of all days.
var UsageSums = memdb.NewTable("usage", (*Usage).key)

// LedgerEntry returns the open entry in the form of the ledger.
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
		Rate:           m.Rate,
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
		IdleSpent:   model.Cost(m.Rate, o.Unused.IdleMS),
		BrokenGPUMS: GPUTime(o.Unused.BrokenMS, m.GPUMilli),
	}
}

// GPUTime returns the GPU time of a run in ms: half a GPU (gpuMilli 500) for 1000 ms gives 500.
func GPUTime(ms, gpuMilli int64) int64 { return ms * gpuMilli / 1000 }

// switchEntry closes the open entry of a run and opens the entry of another day or generation.
// That entry may exist already: a spending limit that is set and removed within a day leads
// back to the entry of generation 0.
func (b *Books) switchEntry(m *Meter, day model.Day, generation uint64) {
	b.postEntry(m)
	m.OpenEntry = OpenEntry{Day: day, Generation: generation}
	old := Ledger.Get(b.state, "id", m.Run, DayKey(day), generation, "")
	if old == nil {
		return
	}
	m.OpenEntry.Amount = old.Amount
	m.OpenEntry.MS = old.MS
	m.OpenEntry.Unused = old.Unused
	b.addUsage(m.openEntryUsage(), -1)
	Ledger.Delete(b.out, old)
}

// postEntry moves the open entry of a run from the meter to the ledger.
func (b *Books) postEntry(m *Meter) {
	if m.hasOpenEntry() {
		e := m.LedgerEntry()
		e.Final = true
		Ledger.Put(b.out, e)
		b.addUsage(m.openEntryUsage(), 1)
		m.OpenEntry = OpenEntry{}
	}
}

// addUsage adds to the usage of a day, or subtracts with the sign -1.
func (b *Books) addUsage(u *Usage, sign int64) {
	empty := Usage{
		Workspace: u.Workspace,
		Day:       u.Day,
		User:      u.User,
		Project:   u.Project,
		GPUType:   u.GPUType,
		Model:     u.Model,
	}
	openRow(b, b.usage, string(u.key()), UsageSums, empty).add(u, sign)
}

// closeEntries posts the last time entry of a run, makes the entries of steps final, and returns
// the sum of all entries.
func (b *Books) closeEntries(m *Meter) (cost int64) {
	b.postEntry(m)
	for e := range Ledger.Scan(b.state, "id", m.Run) {
		cost += e.Amount
		if !e.Final {
			n := *e
			n.Final = true
			Ledger.Put(b.out, &n)
		}
	}
	return cost
}

// DeleteEntries deletes the ledger entries of an old run that the state deletes. The usage and the account keep the
// sums.
func (b *Books) DeleteEntries(run string) {
	for e := range Ledger.Scan(b.state, "id", run) {
		b.openAccount(e.Workspace).FoldedSpent += e.Amount
		Ledger.Delete(b.out, e)
	}
}

// activeMeters returns the meters of a workspace (empty: of all workspaces).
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

// Ledger returns the ledger entries of a workspace (empty: of all workspaces) from one day to
// another, both included; 0 stands for no bound. The open entries of active runs come last.
func (b *Books) Ledger(workspace string, since, until model.Day) iter.Seq[*model.LedgerEntry] {
	isWithin := func(d model.Day) bool { return (since == 0 || d >= since) && (until == 0 || d <= until) }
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

// RunLedger returns the final ledger entries of a run.
func (b *Books) RunLedger(run string) iter.Seq[*model.LedgerEntry] {
	return Ledger.Scan(b.state, "id", run)
}

// workspacePrefix returns the key prefix of a workspace's rows; empty: of all rows.
func workspacePrefix(workspace string) []any {
	if workspace == "" {
		return nil
	}
	return []any{workspace}
}
