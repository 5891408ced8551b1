package memdb

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/fxamacker/cbor/v2"
)

// snapshotMagic is the beginning of a snapshot file. Its last byte is the format.
const snapshotMagic = "berth-snapshot\x01"

// section is the header of the rows of one table.
type section struct {
	Table string `cbor:"1,keyasint"`
	Rows  uint64 `cbor:"2,keyasint"`
}

var errDamaged = errors.New("its checksum doesn't hold: the snapshot is damaged, use another")

// WriteSnapshot writes a version of all tables to a file: the magic text, for each table a
// section and its rows, an empty section, and the SHA-256 of all these bytes.
func (s *Schema) WriteSnapshot(w io.Writer, txn *Txn) error {
	sum := sha256.New()
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), 1<<16)
	_, _ = out.WriteString(snapshotMagic) // Flush returns the error too
	for _, t := range s.saved {
		if err := writeTable(out, t, txn); err != nil {
			return fmt.Errorf("write snapshot: table %s: %w", t.TableName(), err)
		}
	}
	err := cmp.Or(encoder.NewEncoder(out).Encode(section{}), out.Flush())
	if err == nil {
		_, err = w.Write(sum.Sum(nil))
	}
	if err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

func writeTable(out io.Writer, t AnyTable, txn *Txn) error {
	header := section{Table: t.TableName(), Rows: t.RowCount(txn)}
	if err := encoder.NewEncoder(out).Encode(header); err != nil {
		return err
	}
	for row, err := range t.EncodeRows(txn) {
		if err != nil {
			return err
		}
		if _, err := out.Write(row); err != nil {
			return err
		}
	}
	return nil
}

// ReadSnapshot writes the rows of a snapshot file to the tables of a transaction. After an
// error the transaction has some of them and must not be committed.
func (s *Schema) ReadSnapshot(r io.Reader, txn *Txn) error {
	in := &checksumReader{r: bufio.NewReaderSize(r, 1<<16), sum: sha256.New()}
	dec, err := s.readTables(in, txn, "")
	if err != nil {
		return err
	}
	return in.verify(dec.Buffered())
}

// ReadSnapshotUntil is ReadSnapshot for the tables up to last. It reads only the beginning of the file, so it doesn't
// verify the checksum.
func (s *Schema) ReadSnapshotUntil(last AnyTable, r io.Reader, txn *Txn) error {
	_, err := s.readTables(r, txn, last.TableName())
	return err
}

// readTables reads all tables, or the tables up to last.
func (s *Schema) readTables(in io.Reader, txn *Txn, last string) (*cbor.Decoder, error) {
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(in, magic); err != nil || string(magic) != snapshotMagic {
		return nil, fmt.Errorf("it does not begin like a snapshot of this version: %q", magic)
	}
	dec := decoder.NewDecoder(in)
	for {
		table, err := s.readTable(dec, txn)
		if err != nil || table == last {
			return dec, err
		}
	}
}

// readTable reads the next table and returns its name; empty: the snapshot has no further table.
func (s *Schema) readTable(dec *cbor.Decoder, txn *Txn) (string, error) {
	var header section
	if err := dec.Decode(&header); err != nil {
		return "", fmt.Errorf("section: %w", err)
	}
	if header == (section{}) {
		return "", nil
	}
	t, ok := s.byName[header.Table]
	if !ok {
		return "", fmt.Errorf("it has a table %q that this binary doesn't know: use a newer berthd", header.Table)
	}
	for range header.Rows {
		var row cbor.RawMessage
		if err := dec.Decode(&row); err != nil {
			return "", fmt.Errorf("table %s: %w", header.Table, err)
		}
		if err := t.DecodeRow(txn, row); err != nil {
			return "", fmt.Errorf("table %s: %w", header.Table, err)
		}
		txn.DiscardUndo()
	}
	return header.Table, nil
}

// checksumReader returns the bytes of a stream except the last sha256.Size, which are the
// checksum of the others.
type checksumReader struct {
	r   *bufio.Reader
	sum hash.Hash // of the returned bytes
}

func (c *checksumReader) Read(p []byte) (int, error) {
	next, err := c.r.Peek(min(len(p)+sha256.Size, c.r.Size()))
	n := copy(p, next[:max(0, len(next)-sha256.Size)])
	if err != nil && (n == 0 || !errors.Is(err, io.EOF)) {
		return 0, err
	}
	c.sum.Write(p[:n])
	return c.r.Discard(n)
}

// verify checks that the checksum holds and that no bytes follow the last section, neither
// in the stream nor in what the decoder has read ahead.
func (c *checksumReader) verify(ahead io.Reader) error {
	n, err := io.Copy(io.Discard, io.MultiReader(ahead, c))
	switch stored, _ := c.r.Peek(sha256.Size); {
	case err != nil:
		return err
	case n > 0:
		return fmt.Errorf("%d bytes follow its end: %w", n, errDamaged)
	case !bytes.Equal(c.sum.Sum(nil), stored):
		return errDamaged
	}
	return nil
}

// Rows and log entries have one encoding, deterministic CBOR: equal values have equal
// bytes. Empty collections have one form. The decoder refuses unknown fields and duplicate
// keys, so that no data is lost silently.
var (
	encoder = must(encodeOptions().EncMode())
	decoder = must(cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxArrayElements:  maxElements,
		MaxMapPairs:       maxElements,
		MaxNestedLevels:   maxDepth,
		// Accept invalid UTF-8: the error text of a container may hold any bytes, and a decoding error would stop the
		// server.
		UTF8: cbor.UTF8DecodeInvalid,
	}.DecMode())
)

// The encoder has no limits. Those of the decoder are far above what a request of 1 MiB
// can hold, since a log entry that can't be decoded stops every server. The decoder counts
// the elements that are there before it allocates memory for them.
const (
	maxElements = 16 << 20
	maxDepth    = 256
)

// Marshal encodes a row, or the content of a log entry.
func Marshal(v any) ([]byte, error) { return encoder.Marshal(v) }

// Unmarshal decodes what Marshal has encoded.
func Unmarshal(data []byte, v any) error { return decoder.Unmarshal(data, v) }

func encodeOptions() cbor.EncOptions {
	o := cbor.CoreDetEncOptions()
	o.Time = cbor.TimeRFC3339Nano
	o.NilContainers = cbor.NilContainerAsEmpty
	return o
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // the options are constants: every test would show a wrong one
	}
	return v
}
