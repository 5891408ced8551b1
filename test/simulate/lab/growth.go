package lab

import (
	"bytes"
	"encoding/binary"
	"errors"
	"maps"
	goruntime "runtime"
	"slices"

	"github.com/fxamacker/cbor/v2"
)

// This file checks that nothing in a long-running cluster grows without bound. The lab measures sizes at the end of
// each simulated week, and compares them when the simulation ends.

// Keys in Week.Sizes. The other keys there, "rows of TABLE", hold the row count of each table in the state.
const (
	snapshotSize = "snapshot KiB"
	heapSize     = "heap KiB"
	diskSize     = "disks MiB"
	logCount     = "logs"
)

// dailySums names the accounting tables, which are kept forever. They may gain one row a day for each person, each
// workspace and the cluster, no matter how many jobs run.
var dailySums = []string{"rows of usage", "rows of days"}

// measureSizes records in w.Sizes the current size of everything that must stop growing.
func (l *lab) measureSizes(w *Week) {
	// Forget deleted jobs first, so that the lab's own records don't count as heap growth.
	maps.DeleteFunc(l.jobs, func(id string, _ *job) bool { return l.View().Instance(id) == nil })
	goruntime.GC()
	var memory goruntime.MemStats
	goruntime.ReadMemStats(&memory)
	w.Sizes = map[string]int64{heapSize: int64(memory.HeapAlloc >> 10)} // #nosec G115 -- small

	for _, n := range l.nodes {
		w.Sizes[logCount] += int64(len(n.logs))
		for _, d := range n.disks {
			w.Sizes[diskSize] += d.mib
		}
	}

	var snapshot bytes.Buffer
	if err := l.store.Snapshot().Write(&snapshot); err != nil {
		l.err = errors.Join(l.err, err)
	}
	if err := countRows(snapshot.Bytes(), w.Sizes); err != nil {
		l.err = errors.Join(l.err, err)
	}
	w.Sizes[snapshotSize] = int64(snapshot.Len() >> 10)
}

// countRows adds each table's row count to sizes. The snapshot format is defined in state/memdb/snapshot.go.
func countRows(snapshot []byte, sizes map[string]int64) error {
	rest := bytes.TrimPrefix(snapshot, []byte("berth-snapshot"))
	_, versionSize := binary.Uvarint(rest)
	decoder := cbor.NewDecoder(bytes.NewReader(rest[versionSize:]))
	for {
		var section struct {
			Table string `cbor:"1,keyasint"`
			Rows  int64  `cbor:"2,keyasint"`
		}
		if err := decoder.Decode(&section); err != nil {
			return err
		}
		if section.Table == "" {
			return nil
		}

		// The section's header is followed by its rows, which only need to be skipped.
		sizes["rows of "+section.Table] = section.Rows
		for range section.Rows {
			if err := decoder.Skip(); err != nil {
				return err
			}
		}
	}
}

// checkGrowth compares the mean sizes in the last quarter of the year with those in the quarter before. Finished jobs
// are kept for a quarter, so the check needs a whole year. A size that grows steadily from zero gains 40% from the
// third quarter to the fourth, well above what's allowed.
func (l *lab) checkGrowth() {
	const (
		quarter        = 13 // in weeks
		allowedPercent = 20
		noise          = 1000 // growth up to this amount is always allowed
	)

	weeks := l.result.Weeks
	if len(weeks) < 4*quarter {
		return
	}

	mean := func(weeks []Week, name string) (sum int64) {
		for _, w := range weeks {
			sum += w.Sizes[name]
		}
		return sum / quarter
	}

	lastQuarterStart := len(weeks) - quarter
	names := slices.Sorted(maps.Keys(weeks[len(weeks)-1].Sizes))
	for _, name := range names {
		before := mean(weeks[lastQuarterStart-quarter:lastQuarterStart], name)
		after := mean(weeks[lastQuarterStart:], name)
		allowed := max(noise, before*allowedPercent/100)
		if slices.Contains(dailySums, name) {
			allowed = int64(7 * quarter * (len(l.people) + len(workspaces) + 1))
		}
		if after-before > allowed {
			l.violate("growth without end", nil,
				"%s: %d in the last quarter, %d in the quarter before", name, after, before)
		}
	}
}
