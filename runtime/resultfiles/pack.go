package resultfiles

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"hash/crc32"
	"io"
	"slices"
)

// A pack is a Tree in one file:
//
//	"BRP1" | CRC-32 of the rest | offset of the index | content of the files | index
//
// The index is in gob, since file names don't have to be UTF-8.
const (
	packMagic = "BRP1"

	// Positions in the header, in bytes.
	checksumAt = 4
	offsetAt   = 8
	headerSize = 12
)

var errCorrupt = errors.New("packed results are corrupt")

// index is the last part of a pack.
type index struct {
	Entries []entry
	Privacy privacy
}

// Pack returns the tree and the content of its files as a pack. It builds that in memory, so the tree must be small.
func (t *Tree) Pack(ctx context.Context) ([]byte, error) {
	out := bytes.NewBuffer(make([]byte, headerSize))
	entries := slices.Clone(t.entries)
	for i := range entries {
		entries[i].Offset = int64(out.Len())
		if err := t.copyContent(ctx, out, &t.entries[i], nil); err != nil {
			return nil, err
		}
	}

	indexOffset := uint32(out.Len()) // #nosec G115 -- the tree is small
	if err := gob.NewEncoder(out).Encode(index{Entries: entries, Privacy: t.privacy}); err != nil {
		return nil, err
	}

	// Fill in the header.
	pack := out.Bytes()
	copy(pack, packMagic)
	binary.BigEndian.PutUint32(pack[offsetAt:], indexOffset)
	binary.BigEndian.PutUint32(pack[checksumAt:], crc32.ChecksumIEEE(pack[offsetAt:]))
	return pack, nil
}

// Load verifies a pack and returns its tree. The tree reads its files from pack, which must stay open.
func Load(pack io.ReaderAt) (*Tree, error) {
	// from returns a reader for the pack from offset to its end.
	from := func(offset uint32) io.Reader { return io.NewSectionReader(pack, int64(offset), 1<<32) }

	header := make([]byte, headerSize)
	if _, err := pack.ReadAt(header, 0); err != nil {
		return nil, errCorrupt
	}
	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, from(offsetAt)); err != nil {
		return nil, errCorrupt
	}
	if string(header[:checksumAt]) != packMagic || sum.Sum32() != binary.BigEndian.Uint32(header[checksumAt:]) {
		return nil, errCorrupt
	}

	var stored index
	indexOffset := binary.BigEndian.Uint32(header[offsetAt:])
	if err := gob.NewDecoder(from(indexOffset)).Decode(&stored); err != nil || len(stored.Entries) == 0 {
		return nil, errCorrupt
	}

	t := &Tree{byPath: map[string]int{}, pack: pack, privacy: stored.Privacy}
	for _, e := range stored.Entries {
		t.add(e)
	}
	return t, nil
}
