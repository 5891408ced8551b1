package backupstore

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"berth/internal/chunks"
	"berth/model"
)

func TestSnapshots(t *testing.T) {
	store, ctx, keys := newMemoryStore(), t.Context(), testKeys("k")
	snapshots, file := OpenSnapshots(store, keys), []byte("state")
	save := func(cluster model.Cluster, index, day int) error {
		header := model.SnapshotHeader{Index: uint64(index), TakenAt: time.Date(2030, 1, day, 0, 0, 0, 0, time.UTC)}
		_, err := snapshots.Save(ctx, &cluster, "", header, func(w io.Writer) error { _, err := w.Write(file); return err })
		return err
	}
	lab := model.Cluster{ID: "lab"}
	store.Put(ctx, "snapshots/lab-0-0/0-incomplete/part-0", nil)
	for index, day := range []int{1, 2, 3, 3, 4, 999, 5, 6, 7, 7, 7, 7} { // 999: a wrong clock
		check(t, save(lab, index, day))
	}
	check(t, save(lab, 0, 8)) // a deposed leader
	for i := range 5 {
		check(t, save(model.Cluster{ID: "new"}, 100+i, 9))
		check(t, save(model.Cluster{ID: "lab", Incarnation: 1}, 200+i, 10))
	}
	file = bytes.Repeat(file, chunks.Size/2)
	check(t, save(model.Cluster{ID: "large"}, 300, 11))

	found, indexes := must(FindSnapshots(ctx, store, keys)).Items, []uint64{}
	for _, s := range found {
		indexes = append(indexes, s.Header.Index)
	}
	if names := namesIn(t, store, "snapshots"); fmt.Sprint(indexes) != "[0 1 3 4 5 6 7 9 10 11 102 103 104 202 203 204 300]" || len(names) != 2*len(found)+2 {
		t.Errorf("snapshots %v in %v", indexes, names)
	}
	var loaded bytes.Buffer
	if err := snapshots.Load(ctx, found[len(found)-1], &loaded); !bytes.Equal(loaded.Bytes(), file) {
		t.Errorf("%d bytes, %v", loaded.Len(), err)
	}
}
