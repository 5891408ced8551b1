package memdb

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/fxamacker/cbor/v2"

	"berth/internal/gate"
)

// snapshotMagic is the beginning of a snapshot file. The cluster version (the version of the data format) follows as a
// varint.
const snapshotMagic = "berth-snapshot"

// section is the header of the rows of one table.
type section struct {
	Table string `cbor:"1,keyasint"`
	Rows  uint64 `cbor:"2,keyasint"`
}

var errDamaged = errors.New("snapshot is corrupt (checksum mismatch). Use a different snapshot")

// WriteSnapshot writes all tables, as txn sees them, to a file: the magic text, the cluster version, for each table a
// section and its rows, an empty section, and the SHA-256 of all these bytes. Empty tables are left out, so that an older
// binary can read the snapshot of a binary with more tables.
func (s *Schema) WriteSnapshot(w io.Writer, txn *Txn, version uint64) error {
	sum := sha256.New()
	out := bufio.NewWriterSize(io.MultiWriter(w, sum), 1<<16)
	_, _ = out.Write(binary.AppendUvarint([]byte(snapshotMagic), version)) // Flush returns the error too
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

// ReadSnapshot writes the rows of a snapshot file to the tables of a transaction. After an
// error the transaction has some of them and must not be committed.
func (s *Schema) ReadSnapshot(r io.Reader, txn ReadWriter) error {
	in := &checksumReader{r: bufio.NewReaderSize(r, 1<<16), sum: sha256.New()}
	dec, err := s.readTables(in, txn, "")
	if errors.Is(err, errNoSnapshot) {
		return err
	}
	if err != nil {
		return in.explain(err)
	}
	return in.verify(dec.Buffered())
}

var errNoSnapshot = errors.New("invalid snapshot header")

// ReadSnapshotUntil is ReadSnapshot for the tables up to last. It reads only the beginning of the file, so it doesn't
// verify the checksum.
func (s *Schema) ReadSnapshotUntil(last AnyTable, r io.Reader, txn *Txn) error {
	_, err := s.readTables(r, txn, last.TableName())
	return err
}

// readTables reads all tables, or the tables up to last.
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

// readTable reads the next table and returns its name; empty: the snapshot has no further table.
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
		txn.Tables().DiscardUndo()
		txn.Tables().packOldRows()
	}
	return header.Table, nil
}

// checksumReader returns the bytes of a stream except the last sha256.Size, which are the
// checksum of the others.
type checksumReader struct {
	r       *bufio.Reader
	sum     hash.Hash // of the returned bytes
	readErr error     // of r, except io.EOF
}

func (c *checksumReader) Read(p []byte) (int, error) {
	next, err := c.r.Peek(min(len(p)+sha256.Size, c.r.Size()))
	n := copy(p, next[:max(0, len(next)-sha256.Size)])
	if err != nil && (n == 0 || !errors.Is(err, io.EOF)) {
		if !errors.Is(err, io.EOF) {
			c.readErr = err
		}
		return 0, err
	}
	c.sum.Write(p[:n])
	return c.r.Discard(n)
}

// explain reads the rest of a snapshot that couldn't be decoded. If the checksum is wrong, the snapshot is damaged. If it
// is right, a newer berthd has written the snapshot.
func (c *checksumReader) explain(cause error) error {
	if c.readErr != nil {
		return c.readErr
	}
	if _, err := io.Copy(io.Discard, c); err != nil {
		return err
	}
	if err := c.verify(bytes.NewReader(nil)); err != nil {
		return err
	}
	if _, ok := errors.AsType[*gate.NewerDataError](cause); ok {
		return cause
	}
	return &gate.NewerDataError{Data: "the snapshot", Cause: cause}
}

// verify checks that the checksum holds and that no bytes follow the last section, neither
// in the stream nor in what the decoder has read ahead.
func (c *checksumReader) verify(ahead io.Reader) error {
	n, err := io.Copy(io.Discard, io.MultiReader(ahead, c))
	switch stored, _ := c.r.Peek(sha256.Size); {
	case err != nil:
		return err
	case n > 0:
		return fmt.Errorf("trailing data (%d bytes): %w", n, errDamaged)
	case !bytes.Equal(c.sum.Sum(nil), stored):
		return errDamaged
	}
	return nil
}
