package state

import (
	"fmt"
	"maps"
	"testing"

	"berth/model"
)

// storageSumsHold requires that the sums of storage agree with the rows.
func storageSumsHold(_, v View, _ Command) error {
	want := map[string]StorageSums{}
	add := func(target string, change func(*StorageSums)) {
		s := want[target]
		if change(&s); s != (StorageSums{}) {
			s.Target = target
			want[target] = s
		}
	}
	for x := range volumes.Scan(v, "id") {
		add(x.Node, func(s *StorageSums) {
			if s.IdleMiB += min(x.IdleMiB, x.SizeMiB); x.IsLost() && (!x.Detached || x.AwaitsMember) {
				s.Lost.add(VolumeSum{1, x.SizeMiB}, 1)
			} else if x.IsLost() {
				s.Detached.add(VolumeSum{1, x.SizeMiB}, 1)
			} else if s.PromisedMiB += x.PromisedMiB(); x.Detached {
				s.DetachedMiB += x.PromisedMiB()
				s.Detached.add(VolumeSum{1, x.SizeMiB}, 1)
			} else {
				s.Attached.add(VolumeSum{1, x.SizeMiB}, 1)
			}
		})
	}
	for c := range backups.Scan(v, "id") {
		add(c.Target, func(s *StorageSums) { s.BackupsMiB += c.StoredMiB })
	}
	have := map[string]StorageSums{}
	for s := range storageSums.Scan(v, "id") {
		have[s.Target] = *s
	}
	if !maps.Equal(have, want) {
		return fmt.Errorf("the sums of storage are %+v, the rows have %+v", have, want)
	}
	return nil
}

// A job of an array that fails without its volume is detached from the volume, although nobody has dealt with the loss.
func TestLostVolumeOfArrayStaysLost(t *testing.T) {
	if s := storageOfRow(&model.Volume{Reason: model.ReasonVolumeLost, Detached: true, AwaitsMember: true}); s.Lost.Count != 1 {
		t.Errorf("the sums are %+v", s)
	}
}
