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

// lateVolumesHold requires that LateVolumes finds what a look at all volumes finds, now and in a year.
func lateVolumesHold(_, v View, _ Command) error {
	for years := range 2 {
		at, want := v.At().AddDate(years, 0, 0), []string(nil)
		for x := range volumes.Scan(v, "id") {
			if v.CanStoreBackups() && v.WhyBackupIsLate(x, at) != "" {
				want = append(want, x.ID)
			}
		}
		var have []string
		for _, x := range v.LateVolumes(at) {
			have = append(have, x.ID)
		}
		if !slices.Equal(have, want) {
			return fmt.Errorf("the late volumes are %v, want %v", have, want)
		}
	}
	return nil
}
