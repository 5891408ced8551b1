package backupstore

import (
	"cmp"
	"context"
	"strings"

	"berth/model"
)

// maxHeads limits the memory of ListHeads.
const maxHeads = 1 << 21

// Head identifies a complete backup of any kind that was found by listing a store.
type Head struct {
	ID, Name string // same as Backup.ID and Backup.Head
	Bytes    int64  // space used by the backup's own objects

	// volume is the ID of the volume that was backed up, or empty if this is the backup of an output.
	volume string
}

// ListHeads returns the complete backups in a store without reading any objects. A backup that was written twice has
// two heads.
func ListHeads(ctx context.Context, store model.ObjectStore) (heads []Head, err error) {
	bytes := map[string]int64{} // keyed by backup ID
	visit := func(name string, size int64) error {
		id := ""
		switch e := strings.Split(name, "/"); {
		case len(e) == 5 && e[0] == volumesFolder:
			if id = e[3]; e[2] == listsFolder && strings.HasPrefix(e[4], headPrefix) {
				heads = append(heads, Head{ID: id, Name: strings.TrimPrefix(e[4], headPrefix), volume: e[1]})
			}
		case len(e) == 4 && e[0] == outputsFolder:
			if id = e[1]; e[3] == streamHead {
				heads = append(heads, Head{ID: id, Name: e[2]})
			}
		}

		if bytes[id] += spaceOf(min(max(size, 0), model.MaxObjectBytes)); max(len(heads), len(bytes)) > maxHeads {
			return errLongListing
		}
		return nil
	}

	if err := cmp.Or(store.List(ctx, volumesFolder, visit), store.List(ctx, outputsFolder, visit)); err != nil {
		return nil, err
	}

	for i := range heads {
		heads[i].Bytes = bytes[heads[i].ID]
	}
	return heads, nil
}

// Read returns the record that was saved in the head, and fills in the fields of b that only the store knows.
func (h Head) Read(ctx context.Context, store model.ObjectStore, keys Keys, b *model.Backup) (record []byte, err error) {
	b.Head = h.Name
	b.StoredMiB = h.Bytes >> 20

	if h.volume == "" {
		stream, err := OpenOutputs(store, keys).Open(ctx, h.ID, h.Name)
		b.HasMetrics = stream.Metrics != nil
		return stream.Record, err
	}

	disk, err := OpenVolume(store, keys, h.volume).readHead(ctx, Ref{h.ID, h.Name})
	if err != nil {
		return nil, err
	}

	b.SizeMiB = disk.SizeMiB
	b.DataMiB = disk.DataMiB
	b.StoredMiB = toMiB(h.Bytes)
	b.CapturedAt = disk.CapturedAt
	b.CompletedAt = disk.CompletedAt
	return disk.Record, nil
}
