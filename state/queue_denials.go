package state

import (
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// denialCount counts the starts in a workspace that were denied for one reason, such as a limit or budget, on one UTC
// day.
type denialCount struct {
	Workspace string `cbor:"1,keyasint"`
	// Day is 0 in a special row that holds the total for old days. foldDenials merges old rows into it.
	Day   model.Day  `cbor:"2,keyasint"`
	Code  model.Code `cbor:"3,keyasint"`
	Count int64      `cbor:"4,keyasint"`
}

var denials = memdb.NewTable("denials", func(d *denialCount) []byte {
	return memdb.Key(d.Workspace, billing.DayKey(d.Day), string(d.Code))
})

// countDenial counts a denied start. It ignores errors that didn't come from admission (the check of limits, budgets
// and so on).
func (t *entryTx) countDenial(workspace string, code model.Code) {
	if workspace == "" || !code.IsAdmission() {
		return
	}

	row := denialCount{Workspace: workspace, Day: model.DayOf(t.at), Code: code}
	if old := denials.Get(t, "id", workspace, billing.DayKey(row.Day), string(code)); old != nil {
		row.Count = old.Count
	}
	row.Count++
	denials.Put(t, &row)
}

// Denials returns how many starts were denied in a workspace on the given day, by error code. If day is 0, it covers
// all days.
func (m Costs) Denials(workspace string, day model.Day) map[model.Code]int64 {
	counts := map[model.Code]int64{}
	for d := range denials.Scan(m, "id", workspace) {
		if day == 0 || d.Day == day {
			counts[d.Code] += d.Count
		}
	}
	return counts
}
