package backupstore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
)

// The backups of a volume share chunks of data. Each backup has a list of the chunks that it needs, whether it stored
// them itself or an earlier backup did. A list consists of several objects: a marker that's written when the backup
// starts, parts that hold the entries, and a head that's written last and names the parts.

const (
	deleteBatch     = 500     // objects per call to ObjectStore.Delete
	maxListObjects  = 1 << 18 // objects in all of a volume's lists; also limits the number of chunk directories
	maxListedChunks = 1 << 28 // chunks in all of a volume's backups

	// chunkIDPrefixes is the number of values that the first byte of a chunk's ID can have.
	chunkIDPrefixes = 256
)

// maxPrunedChunks is how many chunks Delete holds in memory at once. Tests lower it.
var maxPrunedChunks = 3 << 19

// Delete removes a backup, complete or not, and returns the space that this call freed. It's safe to call again.
//
// A chunk is deleted once the backup that stored it is gone and no other backup's list refers to it. Delete needs no
// lock, because nothing can start using such a chunk again: Save only shares chunks that are in an existing list.
func (v *Volume) Delete(ctx context.Context, id string) (freedMiB int64, err error) {
	d := &deletion{Volume: v, id: id}

	// Delete the backup's list first, so that a recovery never finds a head whose chunks are gone.
	if err := d.deleteLists(ctx); err != nil {
		return toMiB(d.freedBytes), err
	}

	err = d.pruneChunks(ctx, 0, chunkIDPrefixes)
	return toMiB(d.freedBytes), err
}

// deletion is the state of one Delete.
type deletion struct {
	*Volume
	id         string // the backup being deleted
	backups    backupNumbers
	garbage    map[storedChunk]int32 // chunks to delete, and their sizes in bytes
	freedBytes int64
}

// storedChunk identifies a chunk's object in the store.
type storedChunk struct {
	storedBy int32 // the backup that stored the chunk, as a number from deletion.backups
	id       objectID
}

var errTooManyChunks = errors.New("too many chunks in the backup store")

// pruneChunks deletes the unused chunks whose ID starts with a byte in [from, to). If there are too many chunks to hold
// in memory, it splits the range in half.
func (d *deletion) pruneChunks(ctx context.Context, from, to int) error {
	// Find the chunks before looking at the backups' lists. Save writes its marker before any chunk, so if we see the
	// chunks of a backup in progress, we'll also see its marker and keep them.
	err := d.findChunks(ctx, from, to)
	middle := (from + to) / 2
	if errors.Is(err, errTooManyChunks) && middle > from {
		if err := d.pruneChunks(ctx, from, middle); err != nil {
			return err
		}
		return d.pruneChunks(ctx, middle, to)
	}
	if err != nil {
		return err
	}

	if err := d.keepUsedChunks(ctx); err != nil {
		return err
	}
	return d.deleteGarbage(ctx)
}

// findChunks fills d.garbage with every chunk whose ID starts with a byte in [from, to), used or not.
func (d *deletion) findChunks(ctx context.Context, from, to int) error {
	d.garbage = map[storedChunk]int32{}
	count := 0
	return d.listChunks(ctx, maxListedChunks, func(storedBy string, id objectID, bytes int64) error {
		if int(id[0]) < from || int(id[0]) >= to {
			return nil
		}

		count++
		if count > maxPrunedChunks || len(d.backups.ids) > maxListObjects {
			return errTooManyChunks
		}

		chunk := storedChunk{d.backups.numberOf(storedBy), id}
		d.garbage[chunk] = int32(bytes)
		return nil
	})
}

// keepUsedChunks removes from d.garbage the chunks that other backups stored or refer to.
func (d *deletion) keepUsedChunks(ctx context.Context) error {
	others := map[string][]string{} // names of list objects, keyed by backup ID
	err := d.list(ctx, listsDir, maxListObjects, func(backupID, name string, _ int64) error {
		others[backupID] = append(others[backupID], name)
		return nil
	})
	if err != nil {
		return err
	}
	delete(others, d.id)

	// Keep every chunk that a remaining backup stored itself, because that backup may still be in progress.
	d.keepChunksStoredBy(func(storedBy string) bool { return others[storedBy] != nil })

	for otherID, names := range others {
		if len(d.garbage) == 0 {
			break
		}

		err := d.keepListedChunks(ctx, otherID, names)
		if errors.Is(err, ErrDamaged) {
			// A damaged list may be repaired later, so keep every chunk that it could refer to. A backup only
			// reuses chunks from backups with smaller IDs.
			d.keepChunksStoredBy(func(storedBy string) bool { return storedBy < otherID })
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepListedChunks removes from d.garbage the chunks that one backup refers to. names are the backup's list objects.
// It returns ErrDamaged if the list has parts but no head.
func (d *deletion) keepListedChunks(ctx context.Context, backupID string, names []string) error {
	spare := func(e entry) {
		chunk := storedChunk{d.backups.numberOf(e.storedBy), e.id}
		delete(d.garbage, chunk)
	}

	foundHead := false
	for _, name := range names {
		sum, ok := strings.CutPrefix(name, headPrefix)
		if !ok {
			continue
		}
		if _, err := d.readList(ctx, Ref{backupID, sum}, spare); err != nil {
			return err
		}
		foundHead = true
	}

	onlyMarker := slices.Equal(names, []string{markerName})
	if !foundHead && !onlyMarker {
		return ErrDamaged
	}
	return nil
}

// keepChunksStoredBy removes from d.garbage all chunks that were stored by a backup for which keep returns true.
func (d *deletion) keepChunksStoredBy(keep func(storedBy string) bool) {
	maps.DeleteFunc(d.garbage, func(c storedChunk, _ int32) bool { return keep(d.backups.ids[c.storedBy]) })
}

// deleteGarbage deletes the chunks in d.garbage from the store, in batches.
func (d *deletion) deleteGarbage(ctx context.Context) error {
	var names []string
	for c, bytes := range d.garbage {
		d.freedBytes += spaceOf(int64(bytes))
		names = append(names, d.prefix+chunkName(d.backups.ids[c.storedBy], c.id))
		if len(names) == deleteBatch {
			if err := d.deleteInOrder(ctx, names); err != nil {
				return err
			}
			names = nil
		}
	}
	return d.deleteInOrder(ctx, names)
}

// deleteLists deletes the backup's list objects. Heads go first, so a half-deleted list never looks like a backup.
func (d *deletion) deleteLists(ctx context.Context) error {
	var heads, rest []string
	err := d.list(ctx, listsDir, maxListObjects, func(backupID, name string, bytes int64) error {
		if backupID != d.id {
			return nil
		}

		path := d.prefix + listName(backupID, name)
		if strings.HasPrefix(name, headPrefix) {
			heads = append(heads, path)
		} else {
			rest = append(rest, path)
		}
		d.freedBytes += spaceOf(bytes)
		return nil
	})
	if err != nil {
		return err
	}
	return d.deleteInOrder(ctx, heads, rest)
}

// deleteInOrder deletes groups of objects, finishing each group before the next. The names must include f.prefix.
func (f *sealedDir) deleteInOrder(ctx context.Context, groups ...[]string) error {
	for _, names := range groups {
		for batch := range slices.Chunk(names, deleteBatch) {
			if err := f.store.Delete(ctx, batch...); err != nil {
				return err
			}
		}
	}
	return nil
}
