package billing

import (
	"cmp"
	"hash/crc32"
	"iter"
	"reflect"
	"slices"
	"time"

	"berth/state/memdb"
)

// numMeterPages is the number of rows that the meters are spread across. With one row per meter, a log entry that
// renews 10,000 leases would spend half its time inserting rows.
const numMeterPages = 256

// meterPage is a table row that holds many meters, sorted by run ID.
type meterPage struct {
	number int
	meters []*Meter
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// meterPageOf returns the number of the page that holds a run's meter.
func meterPageOf(run string) int {
	return int(crc32.Checksum([]byte(run), castagnoli) % numMeterPages)
}

// find returns the index of a run's meter in the page, or the index at which to insert it if ok is false.
func (p *meterPage) find(run string) (at int, ok bool) {
	return slices.BinarySearchFunc(p.meters, run, func(m *Meter, run string) int { return cmp.Compare(m.Run, run) })
}

// MeterTable is a table of meters, keyed by run ID. It groups them into pages in memory, but snapshots contain one row
// per meter.
type MeterTable struct{ *memdb.Table[meterPage] }

// Meters holds a meter for every active run. It also keeps the meter of a finished external run (work outside the
// cluster) while the run can still report the cost of unfinished calls.
var Meters = MeterTable{memdb.NewTable("meters", func(p *meterPage) []byte {
	return memdb.Key(uint64(p.number)) // #nosec G115 -- not negative
})}

// page returns the page with the given number, or an empty page if none is stored.
func (t MeterTable) page(from memdb.Reader, number int) *meterPage {
	if p := t.Table.Get(from, "id", uint64(number)); p != nil { // #nosec G115 -- not negative
		return p
	}
	return &meterPage{number: number}
}

// Get returns a run's meter, or nil if there is none.
func (t MeterTable) Get(from memdb.Reader, run string) *Meter {
	p := t.page(from, meterPageOf(run))
	if at, ok := p.find(run); ok {
		return p.meters[at]
	}
	return nil
}

// All returns all meters, sorted by run.
func (t MeterTable) All(from memdb.Reader) iter.Seq[*Meter] {
	var all []*Meter
	for p := range t.Scan(from, "id") {
		all = append(all, p.meters...)
	}
	slices.SortFunc(all, func(a, b *Meter) int { return cmp.Compare(a.Run, b.Run) })
	return slices.Values(all)
}

// Put adds m, or replaces the run's existing meter.
func (t MeterTable) Put(to memdb.ReadWriter, m *Meter) {
	p := t.page(to, meterPageOf(m.Run))
	at, found := p.find(m.Run)
	before := p.meters[:at]
	after := p.meters[at:]
	if found {
		after = after[1:]
	}

	// Stored pages are immutable, so build a new one.
	meters := slices.Concat(before, []*Meter{m}, after)
	t.Table.Put(to, &meterPage{number: p.number, meters: meters})
}

// Delete removes a run's meter, if it has one.
func (t MeterTable) Delete(from memdb.ReadWriter, run string) {
	p := t.page(from, meterPageOf(run))
	at, ok := p.find(run)
	if !ok {
		return
	}
	if len(p.meters) == 1 {
		t.Table.Delete(from, p)
		return
	}

	meters := slices.Concat(p.meters[:at], p.meters[at+1:])
	t.Table.Put(from, &meterPage{number: p.number, meters: meters})
}

// RowType returns the type of the rows that EncodeRows encodes.
func (t MeterTable) RowType() reflect.Type { return reflect.TypeFor[Meter]() }

// RowCount returns the number of meters, which is how many rows EncodeRows returns.
func (t MeterTable) RowCount(txn *memdb.Txn) (n uint64) {
	for p := range t.Scan(txn, "id") {
		n += uint64(len(p.meters))
	}
	return n
}

// EncodeRows returns one row for each meter.
func (t MeterTable) EncodeRows(txn *memdb.Txn) iter.Seq2[[]byte, error] {
	return memdb.EncodeAll(t.All(txn))
}

// DecodeRow decodes one meter from a snapshot and stores it.
func (t MeterTable) DecodeRow(txn memdb.ReadWriter, row []byte) error {
	m := new(Meter)
	if err := memdb.Unmarshal(row, m); err != nil {
		return err
	}
	t.Put(txn, m)
	return nil
}

// SetAssignedTimes restores Meter.AssignedAt, which snapshots don't contain.
func SetAssignedTimes(txn *memdb.Txn, assignedAt func(run string) time.Time) {
	for old := range Meters.All(txn) {
		m := *old
		m.AssignedAt = assignedAt(old.Run)
		Meters.Put(txn, &m)
	}
}
