package backupstore

import (
	"context"
	"strings"

	"berth/model"
)

// maxHeads is the most backups that ListHeads accepts, which limits its memory use.
const maxHeads = 1 << 21

// Head identifies a complete backup in a store by its head: the object that describes the backup and is written last.
// The backup holds either a volume or an output (a log, results, an upload or a blob).
type Head struct {
	ID, Name string // same as Backup.ID and Backup.Head
	Bytes    int64  // space used by the backup's own objects

	// volume is the ID of the volume that was backed up, or empty if this is the backup of an output.
	volume string
}

// ListHeads returns the complete backups in a store without reading any objects. A backup that was written twice has
// two heads.
func ListHeads(ctx context.Context, store model.ObjectStore) (heads []Head, err error) {
	bytesByID := map[string]int64{}
	visit := func(name string, size int64) error {
		id := ""
		parts := strings.Split(name, "/")
		switch {
		case len(parts) == 5 && parts[0] == volumesDir: // volumes/VOLUME/{lists,chunks}/ID/OBJECT
			id = parts[3]
			if sum, ok := strings.CutPrefix(parts[4], headPrefix); ok && parts[2] == listsDir {
				heads = append(heads, Head{ID: id, Name: sum, volume: parts[1]})
			}
		case len(parts) == 4 && parts[0] == outputsDir: // outputs/ID/NAME/OBJECT
			id = parts[1]
			if parts[3] == streamHead {
				heads = append(heads, Head{ID: id, Name: parts[2]})
			}
		}

		bytesByID[id] += spaceOf(clampObjectSize(size))
		if len(heads) > maxHeads || len(bytesByID) > maxHeads {
			return errLongListing
		}
		return nil
	}

	if err := store.List(ctx, volumesDir, visit); err != nil {
		return nil, err
	}
	if err := store.List(ctx, outputsDir, visit); err != nil {
		return nil, err
	}

	for i := range heads {
		heads[i].Bytes = bytesByID[heads[i].ID]
	}
	return heads, nil
}

// Read reads the head object, and fills in the fields of b that only the store knows. It returns the opaque Record
// that the backup was saved with, which a cluster uses to adopt the backup during a recovery.
func (h Head) Read(
	ctx context.Context, store model.ObjectStore, keys Keys, b *model.Backup,
) (record []byte, err error) {
	b.Head = h.Name
	b.StoredMiB = h.Bytes >> 20 // rounded down for an output; a volume's size is rounded up below

	isOutput := h.volume == ""
	if isOutput {
		output, err := OpenOutputs(store, keys).Open(ctx, h.ID, h.Name)
		b.HasMetrics = output.Metrics != nil // Open never returns nil, even with an error
		return output.Record, err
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
