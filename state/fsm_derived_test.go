package state

import (
	"fmt"
	"maps"
	"slices"

	"berth/state/memdb"
)

// statusCountsHold requires that the counts agree with the rows.
func statusCountsHold(_, v View, _ Command) error {
	want, have := map[statusCount]int{}, map[statusCount]int{}
	for _, table := range []memdb.AnyTable{runs, instances} {
		for row := range table.Rows(v.txn) {
			want[statusCountOf(row)]++
		}
	}
	delete(want, statusCount{})
	for c := range statusCounts.Scan(v, "id") {
		key := *c
		key.Count = 0
		have[key] = c.Count
	}
	if !maps.Equal(have, want) {
		return fmt.Errorf("the counts by status are %+v, the rows have %+v", have, want)
	}
	return nil
}

// lateVolumesHold requires that LateBackups finds each volume and each job's results that have never had a backup, in a year.
func lateVolumesHold(_, v View, _ Command) error {
	at := v.At().AddDate(1, 0, 0)
	late := v.LateBackups(at)
	for x := range volumes.Scan(v, "id") {
		listed := slices.ContainsFunc(late, func(r *Risk) bool { return r.ID == x.ID })
		watched := x.Job == "" && !hasResults(v, x) || lacksBackupOfResults(v, x)
		if late := v.CanStoreBackups() && v.WhyBackupIsLate(x, at) != ""; watched && late && !listed {
			return fmt.Errorf("volume %s is late, but isn't listed", x.ID)
		}
	}
	return nil
}
