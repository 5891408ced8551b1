package backupstore

import (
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
		parts := strings.Split(name, "/")
		switch {
		case len(parts) == 5 && parts[0] == volumesFolder: // volumes/VOLUME/{lists,chunks}/ID/OBJECT
			id = parts[3]
			if sum, ok := strings.CutPrefix(parts[4], headPrefix); ok && parts[2] == listsFolder {
				heads = append(heads, Head{ID: id, Name: sum, volume: parts[1]})
			}
		case len(parts) == 4 && parts[0] == outputsFolder: // outputs/ID/NAME/OBJECT
			id = parts[1]
			if parts[3] == streamHead {
				heads = append(heads, Head{ID: id, Name: parts[2]})
			}
		}

		bytes[id] += spaceOf(clampObjectSize(size))
		if len(heads) > maxHeads || len(bytes) > maxHeads {
			return errLongListing
		}
		return nil
	}

	if err := store.List(ctx, volumesFolder, visit); err != nil {
		return nil, err
	}
	if err := store.List(ctx, outputsFolder, visit); err != nil {
		return nil, err
	}

	for i := range heads {
		heads[i].Bytes = bytes[heads[i].ID]
	}
	return heads, nil
}

// Read returns the record that was saved in the head, and fills in the fields of b that only the store knows.
func (h Head) Read(
	ctx context.Context, store model.ObjectStore, keys Keys, b *model.Backup,
) (record []byte, err error) {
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
