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
	packMagic  = "BRP1"
	checksumAt = 4
	offsetAt   = 8
	headerSize = 12
)

var errCorrupt = errors.New("packed results are corrupt")

// Pack returns the index and the content of a small tree.
func (t *Tree) Pack(ctx context.Context) ([]byte, error) {
	out, entries := bytes.NewBuffer(make([]byte, headerSize)), slices.Clone(t.entries)
	for i := range entries {
		entries[i].Offset = int64(out.Len())
		if err := t.copyContent(ctx, out, &t.entries[i], nil); err != nil {
			return nil, err
		}
	}
	binary.BigEndian.PutUint32(out.Bytes()[offsetAt:], uint32(out.Len())) // #nosec G115 -- the tree is small
	if err := gob.NewEncoder(out).Encode(entries); err != nil {
		return nil, err
	}
	pack := out.Bytes()
	copy(pack, packMagic)
	binary.BigEndian.PutUint32(pack[checksumAt:], crc32.ChecksumIEEE(pack[offsetAt:]))
	return pack, nil
}

// Load verifies a pack and returns its tree, which keeps reading from it.
func Load(pack io.ReaderAt) (*Tree, error) {
	from := func(offset uint32) io.Reader { return io.NewSectionReader(pack, int64(offset), 1<<32) }
	header, sum := make([]byte, headerSize), crc32.NewIEEE()
	if _, err := pack.ReadAt(header, 0); err != nil {
		return nil, errCorrupt
	}
	if _, err := io.Copy(sum, from(offsetAt)); err != nil {
		return nil, errCorrupt
	}
	if string(header[:checksumAt]) != packMagic || sum.Sum32() != binary.BigEndian.Uint32(header[checksumAt:]) {
		return nil, errCorrupt
	}
	var entries []entry
	if err := gob.NewDecoder(from(binary.BigEndian.Uint32(header[offsetAt:]))).Decode(&entries); err != nil || len(entries) == 0 {
		return nil, errCorrupt
	}
	t := &Tree{byPath: map[string]int{}, pack: pack}
	for _, e := range entries {
		t.add(e)
	}
	return t, nil
}
