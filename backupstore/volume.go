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

const (
	formatVersion = 1

	volumesFolder = "volumes"
	chunksFolder  = "chunks"
	listsFolder   = "lists"
	headPrefix    = "head-"
	partPrefix    = "part-"
	markerName    = "begun"

	entriesPerPart = 4096
)

// Volume has the backups of one volume in one store. It is safe for concurrent use, also by several servers, with two
// conditions: no backup is deleted while it is the base of a Save, and deletions take turns (or they may leave garbage).
type Volume struct{ *sealedFolder }

// OpenVolume sends no request. id is Backup.Volume.
func OpenVolume(store model.ObjectStore, keys Keys, id string) *Volume {
	return &Volume{newSealedFolder(store, keys, volumesFolder+"/"+id)}
}

// Ref identifies a complete backup by Backup.ID and Backup.Sum.
type Ref struct{ ID, Sum string }

// Description lets a person find a backup without the cluster.
type Description struct {
	Workspace string             `json:"workspace"` // the slug
	Owner     string             `json:"owner"`
	Instance  string             `json:"instance"` // the name
	CreatedAt time.Time          `json:"created_at"`
	SizeMiB   int64              `json:"size_mib"` // Save accepts a disk up to this size, and records its true size
	Origin    model.BackupOrigin `json:"origin"`
	Record    []byte             `json:"record,omitempty"` // see Head.Read
}

// head is the root of a backup's list. Ref.Sum is the sum of its JSON.
type head struct {
	Format int    `json:"format"`
	KeyID  string `json:"key_id"` // of the key that names the chunks
	Description
	CapturedAt  time.Time `json:"captured_at"`
	CompletedAt time.Time `json:"completed_at"`
	DataMiB     int64     `json:"data_mib"`
	Parts       []string  `json:"parts"` // names of the objects with the entries
}

// entry is a chunk with data in a backup's list.
type entry struct {
	index    int64
	sum      chunks.Sum
	storedBy string   // id of the backup in whose folder the chunk is
	id       objectID // set by readEntries
}

func (e entry) appendTo(part []byte) []byte {
	return fmt.Appendf(part, "%d %x %s\n", e.index, e.sum[:], e.storedBy)
}

func parseEntry(line string) (e entry, ok bool) {
	index, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
	sum, storedBy, _ := strings.Cut(rest, " ")
	number, err := strconv.ParseInt(index, 10, 64)
	e.index = number
	e.storedBy = storedBy
	ok = err == nil && decodeHex(e.sum[:], sum)
	return e, ok
}

func listName(backupID, name string) string { return listsFolder + "/" + backupID + "/" + name }

func chunkName(storedBy string, id objectID) string {
	return chunksFolder + "/" + storedBy + "/" + id.String()
}

func (v *Volume) readHead(ctx context.Context, ref Ref) (*head, error) {
	data, err := v.get(ctx, listName(ref.ID, headPrefix+ref.Sum))
	if err != nil {
		return nil, err
	}
	h := &head{}
	if json.Unmarshal(data, h) != nil || h.Format != formatVersion {
		return nil, formatError(ref.ID, h.Format)
	}
	return h, nil
}

func formatError(id string, format int) error {
	return message.Errorf("backup %s uses format %d, but this berthd only supports format %d", id, format, formatVersion).Advise("Upgrade berthd")
}

// readEntries visits the entries of a list by index.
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
	return h, v.readEntries(ctx, ref.ID, h, func(e entry) error { visit(e); return nil })
}

// listChunks visits the chunks of all backups.
func (v *Volume) listChunks(ctx context.Context, limit int64, visit func(storedBy string, id objectID, bytes int64) error) error {
	return v.list(ctx, chunksFolder, limit, func(storedBy, name string, bytes int64) error {
		if id := (objectID{}); decodeHex(id[:], name) {
			return visit(storedBy, id, bytes)
		}
		return nil
	})
}

// maxChunksOfBackup limits what one backup stores. A running disk sends some chunks several times.
func maxChunksOfBackup(sizeMiB int64) int64 { return 2*sizeMiB + 4096 }

// maxChunksOfVolume allows twice as many backups as the state does.
func maxChunksOfVolume(sizeMiB int64) int64 { return 64 * maxChunksOfBackup(sizeMiB) }

// spaceOf returns the bytes that an object occupies in a file system.
func spaceOf(bytes int64) int64 { return (bytes + 4095) &^ 4095 }

func toMiB(bytes int64) int64 { return (bytes + 1<<20 - 1) >> 20 }
