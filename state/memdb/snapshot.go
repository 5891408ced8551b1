package memdb

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/fxamacker/cbor/v2"

	"berth/internal/gate"
)

// snapshotMagic starts every snapshot. It's followed by the cluster version, which is the version of the data format,
// as a varint.
const snapshotMagic = "berth-snapshot"

// snapshotBufferSize is the size of the buffer for reading or writing a snapshot.
const snapshotBufferSize = 64 << 10

// section is the header that precedes a table's rows. A zero section marks the end of the tables.
type section struct {
	Table string `cbor:"1,keyasint"`
	Rows  uint64 `cbor:"2,keyasint"`
}

var errCorrupt = errors.New("snapshot is corrupt (checksum mismatch). Use a different snapshot")

// WriteSnapshot writes all tables, as txn sees them, to w. A snapshot consists of:
//   - snapshotMagic and the cluster version
//   - for each table, a section header and the rows
//   - a zero section header
//   - the SHA-256 checksum of everything above
//
// Empty tables are left out, so that an older binary can read a snapshot from a binary that has more tables.
func (s *Schema) WriteSnapshot(w io.Writer, txn *Txn, version uint64) error {
	sum := sha256.New()
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), snapshotBufferSize)

	header := binary.AppendUvarint([]byte(snapshotMagic), version)
	_, _ = out.Write(header) // a bufio.Writer remembers its error, so Flush will return it

	for _, t := range s.saved {
		if err := writeTable(out, t, txn); err != nil {
			return fmt.Errorf("write snapshot: table %s: %w", t.TableName(), err)
		}
	}

	if err := encoder.NewEncoder(out).Encode(section{}); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if err := out.Flush(); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if _, err := w.Write(sum.Sum(nil)); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	return nil
}

func writeTable(out io.Writer, t AnyTable, txn *Txn) error {
	header := section{Table: t.TableName(), Rows: t.RowCount(txn)}
	if header.Rows == 0 {
		return nil
	}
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

// ReadSnapshot loads a snapshot's rows into txn. If it fails, txn may contain some of them and must not be committed.
func (s *Schema) ReadSnapshot(r io.Reader, txn ReadWriter) error {
	in := &checksumReader{r: bufio.NewReaderSize(r, snapshotBufferSize), sum: sha256.New()}
	dec, err := s.readTables(in, txn, "" /* last */)
	if errors.Is(err, errNoSnapshot) {
		return err // this isn't a snapshot at all, so its checksum would say nothing
	}
	if err != nil {
		return in.explain(err)
	}
	return in.verify(dec.Buffered())
}

var errNoSnapshot = errors.New("invalid snapshot header")

// ReadSnapshotUntil is like ReadSnapshot, but stops once it has read the given table. Since it reads only the start of
// the snapshot, it doesn't verify the checksum.
func (s *Schema) ReadSnapshotUntil(last AnyTable, r io.Reader, txn *Txn) error {
	_, err := s.readTables(r, txn, last.TableName())
	return err
}

// readTables reads the header, and then the tables up to and including the one named last. If last is empty, it reads
// all tables. It returns the decoder, whose buffer may hold bytes from past that point.
func (s *Schema) readTables(in io.Reader, txn ReadWriter, last string) (*cbor.Decoder, error) {
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(in, magic); err != nil || string(magic) != snapshotMagic {
		return nil, fmt.Errorf("%w: %q", errNoSnapshot, magic)
	}

	version, err := binary.ReadUvarint(byteReader{in})
	if err != nil {
		return nil, fmt.Errorf("read cluster version: %w", err)
	}
	if version > gate.Version {
		return nil, &gate.NewerDataError{Data: "the snapshot", Version: version}
	}

	dec := decoder.NewDecoder(in)
	for {
		table, err := s.readTable(dec, txn)
		if err != nil || table == last || table == "" {
			return dec, err
		}
	}
}

// byteReader is an io.ByteReader that doesn't read ahead.
type byteReader struct{ io.Reader }

func (r byteReader) ReadByte() (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(r, b[:])
	return b[0], err
}

// readTable reads the next table and returns its name, or "" if there are no more tables.
func (s *Schema) readTable(dec *cbor.Decoder, txn ReadWriter) (string, error) {
	var header section
	if err := dec.Decode(&header); err != nil {
		return "", fmt.Errorf("read section header: %w", err)
	}
	if header == (section{}) {
		return "", nil
	}

	t, ok := s.byName[header.Table]
	if !ok {
		return "", fmt.Errorf("unknown table %q", header.Table)
	}

	for range header.Rows {
		var row cbor.RawMessage
		if err := dec.Decode(&row); err != nil {
			return "", fmt.Errorf("table %s: %w", header.Table, err)
		}
		if err := t.DecodeRow(txn, row); err != nil {
			return "", fmt.Errorf("table %s: %w", header.Table, err)
		}

		// Limit memory use while loading a large snapshot: drop the undo log, and compress rarely read rows.
		txn.Tables().DiscardUndo()
		txn.Tables().packOldRows()
	}
	return header.Table, nil
}

// checksumReader reads a stream except for its last sha256.Size bytes, which are the checksum of the rest.
type checksumReader struct {
	r       *bufio.Reader
	sum     hash.Hash // covers the bytes returned so far
	readErr error     // the last error from r, other than io.EOF
}

func (c *checksumReader) Read(p []byte) (int, error) {
	// Look ahead far enough to be sure that the bytes we return aren't part of the checksum.
	next, err := c.r.Peek(min(len(p)+sha256.Size, c.r.Size()))
	if err != nil && !errors.Is(err, io.EOF) {
		c.readErr = err
		return 0, err
	}

	available := max(0, len(next)-sha256.Size)
	n := copy(p, next[:available])
	if n == 0 && err != nil {
		return 0, err // only the checksum is left
	}

	c.sum.Write(p[:n])
	return c.r.Discard(n)
}

// explain finds out why a snapshot couldn't be decoded, by reading the rest of it. If the checksum is wrong, the
// snapshot is corrupt. If it's right, the snapshot must have been written by a newer berthd.
func (c *checksumReader) explain(cause error) error {
	if c.readErr != nil {
		return c.readErr
	}
	if _, err := io.Copy(io.Discard, c); err != nil {
		return err
	}
	if err := c.verify(bytes.NewReader(nil) /* ahead */); err != nil {
		return err
	}

	if _, ok := errors.AsType[*gate.NewerDataError](cause); ok {
		return cause
	}
	return &gate.NewerDataError{Data: "the snapshot", Cause: cause}
}

// verify checks that nothing but the checksum follows the last section, and that the checksum matches. ahead holds the
// bytes that the decoder has read but not used.
func (c *checksumReader) verify(ahead io.Reader) error {
	n, err := io.Copy(io.Discard, io.MultiReader(ahead, c))
	if err != nil {
		return err
	}
	if n > 0 {
		return fmt.Errorf("trailing data (%d bytes): %w", n, errCorrupt)
	}

	stored, _ := c.r.Peek(sha256.Size) // a short read fails the comparison
	if !bytes.Equal(c.sum.Sum(nil), stored) {
		return errCorrupt
	}
	return nil
}
