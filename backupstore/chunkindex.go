package backupstore

import "strings"

// copyNumbers replaces the ids of backups by numbers, so that a table of chunks needs about 50 MiB for each TiB.
type copyNumbers struct {
	ids     []string
	numbers map[string]int32
}

func (c *copyNumbers) numberOf(id string) int32 {
	number, known := c.numbers[id]
	if !known {
		if c.numbers == nil {
			c.numbers = map[string]int32{}
		}
		id, number = strings.Clone(id), int32(len(c.ids)) // id may be a piece of a long text
		c.ids = append(c.ids, id)
		c.numbers[id] = number
	}
	return number
}

// chunkIndex knows in which folders the chunks of one list are, and which of them a listing has shown.
type chunkIndex struct {
	backups copyNumbers
	places  map[objectID]chunkPlace
}

type chunkPlace struct {
	storedBy int32
	exists   bool
}

func newChunkIndex() *chunkIndex { return &chunkIndex{places: map[objectID]chunkPlace{}} }

func (x *chunkIndex) set(id objectID, storedBy string, exists bool) {
	x.places[id] = chunkPlace{x.backups.numberOf(storedBy), exists}
}

func (x *chunkIndex) exists(id objectID) bool { return x.places[id].exists }

// storedBy returns "" for an unknown chunk.
func (x *chunkIndex) storedBy(id objectID) string {
	if place, known := x.places[id]; known {
		return x.backups.ids[place.storedBy]
	}
	return ""
}

// noteListed is a visitor for listChunks.
func (x *chunkIndex) noteListed(storedBy string, id objectID, bytes int64) error {
	if bytes > 0 && x.storedBy(id) == storedBy {
		x.set(id, storedBy, true)
	}
	return nil
}

func (x *chunkIndex) forgetListing() {
	for id, place := range x.places {
		x.places[id] = chunkPlace{storedBy: place.storedBy}
	}
}
