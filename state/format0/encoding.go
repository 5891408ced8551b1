package format0

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/fxamacker/cbor/v2"

	"berth/state/memdb"
)

// Formats 0 and 1 frame their rows in the same way (see memdb.Schema.WriteSnapshot). Package memdb can't do the reading
// here, because it decodes each row into today's type.

// stateHeader starts a state of cluster version 1.
const stateHeader = "berth-snapshot\x01"

// section precedes the rows of a table. A zero section follows the last table.
type section struct {
	Table string `cbor:"1,keyasint"`
	Rows  uint64 `cbor:"2,keyasint"`
}

// encoded is one CBOR value.
type encoded = cbor.RawMessage

// fields is a struct whose values are still encoded, by CBOR key.
type fields map[uint64]encoded

// fieldAt follows a path of keys through nested structs. It returns nil if there's no such field.
func fieldAt(value encoded, path ...uint64) encoded {
	for _, key := range path {
		var f fields
		if err := memdb.Unmarshal(value, &f); err != nil {
			return nil
		}
		value = f[key]
	}
	return value
}

// readRows calls visit with each row of an encoded state, until it returns an error. It doesn't verify the checksum.
func readRows(state io.Reader, visit func(table string, row []byte) error) error {
	header := make([]byte, len(stateHeader))
	if _, err := io.ReadFull(state, header); err != nil {
		return fmt.Errorf("read header: %w", err)
	}
	if string(header) != stateHeader {
		return fmt.Errorf("unexpected header %q", header)
	}

	// The defaults are too low for a large row. These are the limits that format 0 was read with.
	mode, err := cbor.DecOptions{MaxArrayElements: 16 << 20, MaxMapPairs: 16 << 20, MaxNestedLevels: 256}.DecMode()
	if err != nil {
		return fmt.Errorf("create decoder: %w", err)
	}

	decoder := mode.NewDecoder(state)
	for {
		var s section
		if err := decoder.Decode(&s); err != nil {
			return fmt.Errorf("read section header: %w", err)
		}
		if s == (section{}) {
			return nil
		}

		for range s.Rows {
			var row encoded
			if err := decoder.Decode(&row); err != nil {
				return fmt.Errorf("read table %s: %w", s.Table, err)
			}
			if err := visit(s.Table, row); err != nil {
				return err
			}
		}
	}
}

// tables holds the encoded rows of a state.
type tables struct {
	names []string // in the order of the state
	rows  map[string][]encoded
}

func (t *tables) add(table string, row encoded) {
	if t.rows[table] == nil {
		t.names = append(t.names, table)
	}
	t.rows[table] = append(t.rows[table], row)
}

func decodeTables(state []byte) (*tables, error) {
	// The converted state gets a new checksum, which must not hide a wrong one.
	end := max(0, len(state)-sha256.Size)
	sum := sha256.Sum256(state[:end])
	if !bytes.Equal(sum[:], state[end:]) {
		return nil, errors.New("checksum mismatch")
	}

	t := &tables{rows: map[string][]encoded{}}
	err := readRows(bytes.NewReader(state[:end]), func(table string, row []byte) error {
		t.add(table, row)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return t, nil
}

// encode returns the state with the tables that have rows.
func (t *tables) encode() ([]byte, error) {
	state := []byte(stateHeader)
	for _, name := range t.names {
		rows := t.rows[name]
		if len(rows) == 0 {
			continue
		}

		header, err := memdb.Marshal(section{Table: name, Rows: uint64(len(rows))})
		if err != nil {
			return nil, fmt.Errorf("encode table %s: %w", name, err)
		}
		state = append(state, header...)
		for _, row := range rows {
			state = append(state, row...)
		}
	}

	end, err := memdb.Marshal(section{})
	if err != nil {
		return nil, fmt.Errorf("encode end of state: %w", err)
	}
	state = append(state, end...)

	sum := sha256.Sum256(state)
	return append(state, sum[:]...), nil
}

// editRows decodes each row of a table into a T, calls edit, and stores the result.
func editRows[T any](t *tables, table string, edit func(*T)) error {
	for i, row := range t.rows[table] {
		value := new(T)
		if err := memdb.Unmarshal(row, value); err != nil {
			return fmt.Errorf("decode table %s: %w", table, err)
		}

		edit(value)

		edited, err := memdb.Marshal(value)
		if err != nil {
			return fmt.Errorf("encode table %s: %w", table, err)
		}
		t.rows[table][i] = edited
	}
	return nil
}

// scanRows decodes each row of a table into a T, and calls visit.
func scanRows[T any](t *tables, table string, visit func(*T)) error {
	for _, row := range t.rows[table] {
		value := new(T)
		if err := memdb.Unmarshal(row, value); err != nil {
			return fmt.Errorf("decode table %s: %w", table, err)
		}
		visit(value)
	}
	return nil
}
