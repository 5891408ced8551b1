package memdb

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/klauspost/compress/s2"
)

// Rows that are rarely read, such as those of ended jobs, are "cold" (Table.IsCold). The newest cold rows stay as they are.
// Older ones are packed: encoded as in a snapshot, and compressed. A packed row takes about a tenth of the memory, and
// a read decodes a new copy of it in about 15 µs. Packing changes no version of the tables.

// UnpackedRows is the number of cold rows in a database that aren't packed yet. Only tests change it. With 0, each read
// returns a new copy, so that tests find code that compares rows by their addresses.
var UnpackedRows = 4096

// coldRow stands for a cold row in all indexes of its table.
type coldRow[T any] struct {
	whole  atomic.Pointer[T] // nil: the row is packed; packed is set before
	packed packedRow
}

// packedRow is a part of a block.
type packedRow struct {
	block      *block
	first, end uint32
}

// block has packed rows of one table. Those resemble each other, so the first row is the dictionary for compressing all. A
// block stays in memory as long as one of its rows.
type block struct {
	dict *s2.Dict
	data []byte // the compressor fills it from the front, while others read the earlier rows
}

const blockSize = 32 << 10

// decodedRow is a copy of a packed row.
type decodedRow[T any] struct {
	of  *coldRow[T]
	row T
}

// loadCold returns a cold row. It keeps the latest copy, because the functions that describe a job each look up its rows.
func (t *Table[T]) loadCold(c *coldRow[T]) *T {
	if row := c.whole.Load(); row != nil {
		return row
	}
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

// encoded returns a packed row as a snapshot file has it.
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

func (p packedRow) holds(row []byte) bool {
	data, err := p.decompress()
	return err == nil && bytes.Equal(data, row)
}

// toStored returns a row in the form in which the indexes have it.
func (t *Table[T]) toStored(row any) (stored any, isCold bool) {
	if t.IsCold == nil || !t.IsCold(row.(*T)) {
		return row, false
	}
	cold := &coldRow[T]{}
	cold.whole.Store(row.(*T))
	return cold, true
}

// load is the reverse of toStored. stored may be nil.
func (t *Table[T]) load(stored any) *T {
	if cold, ok := stored.(*coldRow[T]); ok {
		return t.loadCold(cold)
	}
	row, _ := stored.(*T)
	return row
}

func (t *Table[T]) loadAny(stored any) any {
	if stored == nil {
		return nil
	}
	return t.load(stored)
}

// encode returns a stored row as a snapshot file has it.
func (t *Table[T]) encode(stored any) ([]byte, error) {
	if cold, ok := stored.(*coldRow[T]); ok && cold.whole.Load() == nil {
		return cold.packed.encoded(), nil
	}
	return Marshal(t.load(stored))
}

// ScanMentioning is Scan without the cold rows whose encoding contains none of some texts. It only decompresses those rows,
// and doesn't decode them. The caller must still check each row. The result doesn't depend on which rows are packed already.
func ScanMentioning[T any](t *Table[T], from Reader, texts []string, index string, prefix ...any) iter.Seq[*T] {
	return t.loadAll(func(yield func(any) bool) {
		for stored := range from.Tables().scan(t.tree(index), withPrefix(Key(prefix...)), nil) {
			if mayMention(t, stored, texts) && !yield(stored) {
				return
			}
		}
	})
}

func mayMention[T any](t *Table[T], stored any, texts []string) bool {
	if _, cold := stored.(*coldRow[T]); !cold {
		return true
	}
	data, err := t.encode(stored)
	return err != nil || slices.ContainsFunc(texts, func(text string) bool { return bytes.Contains(data, []byte(text)) })
}

// pack packs a cold row, unless the latest version of the tables has another row with its id.
func (t *Table[T]) pack(latest *Txn, stored any, with *compressor) {
	cold := stored.(*coldRow[T])
	row := cold.whole.Load()
	if latest.trees[t.first].get(t.Indexes[0].Key(row)) != stored {
		return
	}

	data, err := Marshal(row)
	if err != nil || len(data) < s2.MinDictSize { // the next snapshot reports an error
		return
	}

	// Snapshots are written from the packed row, so a fault of the compression would be for ever.
	if cold.packed = with.compress(data); cold.packed.holds(data) {
		cold.whole.Store(nil)
	}
}

// compressor fills the blocks of one table.
type compressor struct {
	latest packedRow
	dict   *s2.Dict // a copy of that of the latest block, since compressing adds a table of 32 KiB to a dictionary
}

func (c *compressor) compress(row []byte) packedRow {
	var data []byte
	if c.dict != nil {
		data = c.dict.Encode(nil, row)
	}

	if c.dict == nil || int(c.latest.end)+len(data) > len(c.latest.block.data) {
		c.dict = s2.MakeDict(row, nil)
		data = c.dict.Encode(nil, row)
		c.latest = packedRow{block: &block{s2.MakeDict(row, nil), make([]byte, max(blockSize, len(data)))}}
	}

	c.latest.first, c.latest.end = c.latest.end, c.latest.end+lengthOf(data)
	copy(c.latest.block.data[c.latest.first:], data)
	return c.latest
}

// packer has the cold rows that aren't packed yet, oldest first. All versions of a database share one packer, and only
// the goroutine that commits uses it.
type packer struct {
	waiting     []writtenRow
	compressors map[AnyTable]*compressor
}

type writtenRow struct {
	table  AnyTable
	stored any
}

// packOldRows packs all cold rows but the newest. Rows that readers don't see yet can be packed too.
func (t *Txn) packOldRows() {
	p := t.packer
	p.waiting = append(p.waiting, t.coldRows...)
	t.coldRows = nil
	for ; len(p.waiting) > UnpackedRows; p.waiting = p.waiting[1:] {
		old := p.waiting[0]
		if p.compressors[old.table] == nil {
			p.compressors[old.table] = &compressor{}
		}
		old.table.pack(t, old.stored, p.compressors[old.table])
		p.waiting[0] = writtenRow{}
	}
}
