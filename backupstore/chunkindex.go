package backupstore

import "strings"

// A volume is backed up in 1 MiB chunks. Each chunk is stored once, in the directory of the backup that uploaded it,
// and later backups refer to it there.

// backupNumbers maps backup IDs to small integers. Tables of chunks hold these numbers instead of the IDs, which keeps
// their memory use to about 50 MiB per TiB of backed-up data.
type backupNumbers struct {
	ids     []string // indexed by number
	numbers map[string]int32
}

// numberOf returns the number for a backup ID, assigning one if the ID is new.
func (c *backupNumbers) numberOf(id string) int32 {
	if number, ok := c.numbers[id]; ok {
		return number
	}
	if c.numbers == nil {
		c.numbers = map[string]int32{}
	}

	id = strings.Clone(id) // id may be a slice of a long string, which shouldn't stay in memory
	number := int32(len(c.ids))
	c.ids = append(c.ids, id)
	c.numbers[id] = number
	return number
}

// chunkIndex tracks the chunks that one backup uses: which backup stored each of them, and whether it's known to
// exist in the store.
type chunkIndex struct {
	backups backupNumbers
	places  map[objectID]chunkPlace
}

// chunkPlace is what a chunkIndex knows about one chunk.
type chunkPlace struct {
	storedBy int32 // a number from chunkIndex.backups
	exists   bool
}

func newChunkIndex() *chunkIndex { return &chunkIndex{places: map[objectID]chunkPlace{}} }

// set adds or updates a chunk. storedBy is the ID of the backup that stored it.
func (x *chunkIndex) set(id objectID, storedBy string, exists bool) {
	x.places[id] = chunkPlace{x.backups.numberOf(storedBy), exists}
}

func (x *chunkIndex) exists(id objectID) bool { return x.places[id].exists }

// storedBy returns the ID of the backup that stored a chunk, or "" if the chunk isn't in the index.
func (x *chunkIndex) storedBy(id objectID) string {
	if place, known := x.places[id]; known {
		return x.backups.ids[place.storedBy]
	}
	return ""
}

// noteListed is a callback for Volume.listChunks. It marks a listed chunk as existing, provided that the object isn't
// empty and was stored by the backup that the index expects.
func (x *chunkIndex) noteListed(storedBy string, id objectID, bytes int64) error {
	if bytes > 0 && x.storedBy(id) == storedBy {
		x.set(id, storedBy, true)
	}
	return nil
}

// forgetListing marks all chunks as missing, in preparation for a new listing.
func (x *chunkIndex) forgetListing() {
	for id, place := range x.places {
		x.places[id] = chunkPlace{storedBy: place.storedBy}
	}
}
