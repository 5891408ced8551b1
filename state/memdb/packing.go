package memdb

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/klauspost/compress/s2"
)

// Rows that are rarely read, such as those of finished jobs, are called cold (see Table.IsCold). The newest cold rows
// are left as they are. Older ones are packed: encoded as in a snapshot, and then compressed. A packed row takes about
// a tenth of the memory, and reading it decodes a fresh copy in about 15µs. Packing doesn't change the contents of any
// version of the tables.

// UnpackedRows is how many of a database's newest cold rows are left unpacked. Only tests change it. When it's 0, every
// read returns a fresh copy, which exposes code that compares rows by pointer.
var UnpackedRows = 4096

// coldRow stands in for a cold row in all of its table's indexes.
type coldRow[T any] struct {
	// unpacked is the row itself, or nil once it's packed. packed is set before unpacked is cleared.
	unpacked atomic.Pointer[T]
	packed   packedRow
}

// packedRow locates a compressed row within a block.
type packedRow struct {
	block      *block
	first, end uint32 // the row is block.data[first:end]
}

// block holds packed rows from one table. They resemble each other, so the first row serves as the compression
// dictionary for all of them. A block stays in memory as long as any of its rows does.
type block struct {
	dict *s2.Dict
	data []byte // the compressor fills this from the front, while readers use the earlier rows
}

const blockSize = 32 << 10

// decodedRow is a decoded copy of a packed row.
type decodedRow[T any] struct {
	of  *coldRow[T] // the row that was decoded
	row T
}

// loadCold returns a cold row, decoding it if necessary. The last decoded row is cached, because describing a job
// involves several functions that each look up the same rows.
func (t *Table[T]) loadCold(c *coldRow[T]) *T {
	if row := c.unpacked.Load(); row != nil {
		return row
	}

	// Tests set UnpackedRows to 0 to get a fresh copy from every read, so the cache is bypassed then.
	if latest := t.latestDecoded.Load(); latest != nil && latest.of == c && UnpackedRows > 0 {
		return &latest.row
	}

	decoded := &decodedRow[T]{of: c}
	if err := Unmarshal(c.packed.encoded(), &decoded.row); err != nil {
		panic(fmt.Errorf("memdb: decode packed row: %w", err))
	}

	t.latestDecoded.Store(decoded)
	return &decoded.row
}

// encoded returns the row as it's encoded in a snapshot.
func (p packedRow) encoded() []byte {
	data, err := p.decompress()
	if err != nil {
		panic(fmt.Errorf("memdb: decompress packed row: %w", err))
	}
	return data
}

func (p packedRow) decompress() ([]byte, error) {
	return p.block.dict.Decode(nil, p.block.data[p.first:p.end])
}

// holds reports whether p decompresses to row.
func (p packedRow) holds(row []byte) bool {
	data, err := p.decompress()
	return err == nil && bytes.Equal(data, row)
}

// toStored returns row in the form that the indexes store: wrapped in a coldRow if it's cold, and otherwise unchanged.
func (t *Table[T]) toStored(row any) (stored any, isCold bool) {
	if t.IsCold == nil || !t.IsCold(row.(*T)) {
		return row, false
	}
	cold := &coldRow[T]{}
	cold.unpacked.Store(row.(*T))
	return cold, true
}

// load is the inverse of toStored. It returns nil if stored is nil.
func (t *Table[T]) load(stored any) *T {
	if cold, ok := stored.(*coldRow[T]); ok {
		return t.loadCold(cold)
	}
	row, _ := stored.(*T)
	return row
}

// loadAny is like load, but returns an untyped nil for a missing row.
func (t *Table[T]) loadAny(stored any) any {
	if stored == nil {
		return nil
	}
	return t.load(stored)
}

// encode returns a stored row as it's encoded in a snapshot.
func (t *Table[T]) encode(stored any) ([]byte, error) {
	if cold, ok := stored.(*coldRow[T]); ok && cold.unpacked.Load() == nil {
		return cold.packed.encoded(), nil
	}
	return Marshal(t.load(stored))
}

// ScanMentioning is like Scan, but skips cold rows whose encoding contains none of the given strings. That's faster,
// because the skipped rows are only decompressed, not decoded. The filter is approximate, so the caller must still
// check each row. The result doesn't depend on which rows have been packed so far.
func ScanMentioning[T any](t *Table[T], from Reader, texts []string, index string, prefix ...any) iter.Seq[*T] {
	return t.loadAll(func(yield func(any) bool) {
		r := withPrefix(Key(prefix...))
		for stored := range from.Tables().scan(t.tree(index), r, nil) {
			if mayMention(t, stored, texts) && !yield(stored) {
				return
			}
		}
	})
}

// mayMention returns false only if stored is a cold row that's known to contain none of texts.
func mayMention[T any](t *Table[T], stored any, texts []string) bool {
	if _, cold := stored.(*coldRow[T]); !cold {
		return true
	}

	data, err := t.encode(stored)
	if err != nil {
		return true // let the caller check the row
	}
	return slices.ContainsFunc(texts, func(text string) bool { return bytes.Contains(data, []byte(text)) })
}

// pack compresses a cold row and drops its unpacked form. It does nothing if the row has been replaced or deleted in
// latest, the latest version of the tables.
func (t *Table[T]) pack(latest *Txn, stored any, c *compressor) {
	cold := stored.(*coldRow[T])
	row := cold.unpacked.Load()
	id := t.Indexes[0].Key(row)
	if latest.trees[t.primary].get(id) != stored {
		return
	}

	data, err := Marshal(row)
	if err != nil {
		return // leave the row unpacked; the next snapshot will report the error
	}
	if len(data) < s2.MinDictSize {
		return // too short to serve as a block's dictionary
	}

	// Snapshots are written from the packed form, so a compression bug would corrupt the row permanently. Drop the
	// original only after checking that it decompresses correctly.
	cold.packed = c.compress(data)
	if cold.packed.holds(data) {
		cold.unpacked.Store(nil)
	}
}

// compressor fills the blocks of one table.
type compressor struct {
	// latest is the row that was compressed last. The next one goes right after it.
	latest packedRow

	// dict is a private copy of the current block's dictionary. Compressing with a dictionary attaches a 32 KiB lookup
	// table to it. Using a copy means that the block doesn't keep that table in memory.
	dict *s2.Dict
}

// compress adds an encoded row to the current block, or to a new one if it doesn't fit.
func (c *compressor) compress(row []byte) packedRow {
	var data []byte
	fits := false
	if c.dict != nil {
		data = c.dict.Encode(nil, row)
		fits = int(c.latest.end)+len(data) <= len(c.latest.block.data)
	}

	if !fits {
		// Start a new block, with this row as its dictionary.
		c.dict = s2.MakeDict(row, nil)
		data = c.dict.Encode(nil, row)
		size := max(blockSize, len(data))
		c.latest = packedRow{block: &block{dict: s2.MakeDict(row, nil), data: make([]byte, size)}}
	}

	c.latest.first = c.latest.end
	c.latest.end += lengthOf(data)
	copy(c.latest.block.data[c.latest.first:], data)
	return c.latest
}

// packer tracks the cold rows that haven't been packed yet. All versions of a database share one packer, and only the
// goroutine that commits uses it.
type packer struct {
	waiting     []writtenRow // oldest first
	compressors map[AnyTable]*compressor
}

// writtenRow is a cold row that's waiting to be packed.
type writtenRow struct {
	table  AnyTable
	stored any
}

// packOldRows packs all but the newest UnpackedRows cold rows. It runs on every commit, and is also safe to call
// earlier in a transaction.
func (t *Txn) packOldRows() {
	p := t.packer
	p.waiting = append(p.waiting, t.coldRows...)
	t.coldRows = nil

	for len(p.waiting) > UnpackedRows {
		oldest := p.waiting[0]
		if p.compressors[oldest.table] == nil {
			p.compressors[oldest.table] = &compressor{}
		}
		oldest.table.pack(t, oldest.stored, p.compressors[oldest.table])

		p.waiting[0] = writtenRow{} // don't let the slice's backing array keep the row alive
		p.waiting = p.waiting[1:]
	}
}
