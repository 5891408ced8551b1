package backupstore

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"berth/internal/chunks"
	"berth/internal/message"
	"berth/model"
)

// A volume is backed up in 1 MiB chunks, which its backups share. Each backup has a list with one entry for each chunk
// that it needs. The list is stored as several parts and a head. The objects under volumes/VOLUME are:
//
//	chunks/BACKUP/ID       a chunk, in the directory of the backup that uploaded it
//	lists/BACKUP/begun     a marker that's written before the backup's first chunk
//	lists/BACKUP/part-ID   up to entriesPerPart entries of the list
//	lists/BACKUP/head-SUM  the head, which names the parts and is written last

const (
	formatVersion = 1

	volumesDir = "volumes"
	chunksDir  = "chunks"
	listsDir   = "lists"
	headPrefix = "head-"
	partPrefix = "part-"
	markerName = "begun"

	entriesPerPart = 4096
)

// Volume holds the backups of one volume in one store. It is safe for concurrent use, even by several servers, on two
// conditions. First, a backup must not be deleted while a Save is using it as SaveRequest.Base. Second, Delete calls
// must not overlap, or they may leave unused chunks behind.
type Volume struct{ *sealedDir }

// OpenVolume returns the backups of the volume with the given ID (Backup.Volume). It doesn't contact the store.
func OpenVolume(store model.ObjectStore, keys Keys, id string) *Volume {
	return &Volume{newSealedDir(store, keys, volumesDir+"/"+id)}
}

// Ref identifies a complete backup by its ID and the checksum of its head.
type Ref struct{ ID, Sum string }

// Description is stored with a backup, so that a person can identify it even if the cluster is lost.
type Description struct {
	Workspace string             `json:"workspace"` // the workspace's slug
	Owner     string             `json:"owner"`
	Instance  string             `json:"instance"` // the instance's name
	CreatedAt time.Time          `json:"created_at"`
	SizeMiB   int64              `json:"size_mib"` // Save accepts a disk up to this size, and records its true size
	Origin    model.BackupOrigin `json:"origin"`
	Record    []byte             `json:"record,omitempty"` // opaque data that Head.Read returns
}

// head is the root object of a backup's chunk list. Ref.Sum is the SHA-256 of its JSON.
type head struct {
	Format int    `json:"format"`
	KeyID  string `json:"key_id"` // identifies the key that chunk names are derived from
	Description
	CapturedAt  time.Time `json:"captured_at"`
	CompletedAt time.Time `json:"completed_at"`
	DataMiB     int64     `json:"data_mib"`
	Parts       []string  `json:"parts"` // names of the objects that hold the entries
}

// entry is one line of a backup's chunk list. Chunks that are all zeros have no entry.
type entry struct {
	index    int64 // the chunk's position in the volume
	sum      chunks.Sum
	storedBy string   // ID of the backup whose directory holds the chunk
	id       objectID // set by readEntries
}

// appendTo appends the entry to part as a line: "INDEX SUM STOREDBY".
func (e entry) appendTo(part []byte) []byte {
	return fmt.Appendf(part, "%d %x %s\n", e.index, e.sum[:], e.storedBy)
}

// parseEntry parses a line written by appendTo.
func parseEntry(line string) (e entry, ok bool) {
	index, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
	sum, storedBy, _ := strings.Cut(rest, " ")

	number, err := strconv.ParseInt(index, 10, 64)
	e = entry{index: number, storedBy: storedBy}
	if err != nil {
		return e, false
	}

	ok = decodeHex(e.sum[:], sum)
	return e, ok
}

func listName(backupID, name string) string { return listsDir + "/" + backupID + "/" + name }

func chunkName(storedBy string, id objectID) string {
	return chunksDir + "/" + storedBy + "/" + id.String()
}

func (v *Volume) readHead(ctx context.Context, ref Ref) (*head, error) {
	data, err := v.get(ctx, listName(ref.ID, headPrefix+ref.Sum))
	if err != nil {
		return nil, err
	}

	h := &head{}
	if err := json.Unmarshal(data, h); err != nil || h.Format != formatVersion {
		return nil, formatError(ref.ID, h.Format)
	}
	return h, nil
}

func formatError(id string, format int) error {
	return message.Errorf("backup %s uses format %d, but this berthd only supports format %d",
		id, format, formatVersion).Advise("Upgrade berthd")
}

// readEntries calls visit for each entry of a backup's list, in index order.
func (v *Volume) readEntries(ctx context.Context, backupID string, h *head, visit func(entry) error) error {
	nameKey, err := v.names.Find(h.KeyID)
	if err != nil {
		return fmt.Errorf("%w: can't locate the chunks of backup %s: %w", ErrDamaged, backupID, err)
	}

	for _, part := range h.Parts {
		data, err := v.get(ctx, listName(backupID, part))
		if err != nil {
			return err
		}

		for line := range strings.Lines(string(data)) {
			e, ok := parseEntry(line)
			if !ok {
				return v.damageError(listName(backupID, part), "has an invalid line")
			}
			e.id = objectIDOf(nameKey, e.sum)
			if err := visit(e); err != nil {
				return err
			}
		}
	}
	return nil
}

// readList reads the head and the entries of a backup.
func (v *Volume) readList(ctx context.Context, ref Ref, visit func(entry)) (*head, error) {
	h, err := v.readHead(ctx, ref)
	if err != nil {
		return nil, err
	}

	err = v.readEntries(ctx, ref.ID, h, func(e entry) error {
		visit(e)
		return nil
	})
	return h, err
}

// listChunks calls visit for each chunk stored by any of the volume's backups.
func (v *Volume) listChunks(
	ctx context.Context, limit int64, visit func(storedBy string, id objectID, bytes int64) error,
) error {
	return v.list(ctx, chunksDir, limit, func(storedBy, name string, bytes int64) error {
		var id objectID
		if decodeHex(id[:], name) {
			return visit(storedBy, id, bytes)
		}
		return nil
	})
}

// maxChunksOfBackup returns how many chunks one backup may store. It exceeds the volume's size because a disk that's in
// use sends some chunks more than once.
func maxChunksOfBackup(sizeMiB int64) int64 { return 2*sizeMiB + 4096 }

// maxChunksOfVolume returns how many chunks all of a volume's backups may store together. The factor is twice the
// number of backups that the cluster allows a volume to have.
func maxChunksOfVolume(sizeMiB int64) int64 { return 64 * maxChunksOfBackup(sizeMiB) }

// spaceOf returns the space that an object takes up in a filesystem with 4 KiB blocks.
func spaceOf(bytes int64) int64 { return (bytes + 4095) &^ 4095 }

// toMiB converts bytes to MiB, rounding up.
func toMiB(bytes int64) int64 { return (bytes + 1<<20 - 1) >> 20 }
