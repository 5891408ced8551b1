package simulate

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"berth/internal/spelling"
)

// csvReader reads a CSV file. It accepts what spreadsheets export: a byte order mark, and semicolons or
// tabs as separators. The first row names the columns, in any order. Unknown columns are ignored, because
// published traces have more columns than we need. Errors give the file, line and column.
type csvReader struct {
	name    string // the file name to use in errors
	csv     *csv.Reader
	columns map[string]int // index in record, keyed by column name
	record  []string       // the current row
	err     error          // the first error
}

// newCSVReader reads the header row and returns a reader for the rest. Any error is recorded in the reader's err field.
func newCSVReader(name string, r io.Reader) *csvReader {
	text := bufio.NewReader(r)
	mark, _ := text.Peek(len(byteOrderMark)) // a short file has no mark
	if string(mark) == byteOrderMark {
		_, _ = text.Discard(len(byteOrderMark)) // can't fail, since the bytes are buffered
	}

	t := &csvReader{name: name, csv: csv.NewReader(text), columns: map[string]int{}}
	t.csv.ReuseRecord = true
	t.csv.Comma = separatorOf(text)

	header, err := t.csv.Read()
	if errors.Is(err, io.EOF) {
		t.err = fmt.Errorf("%s is empty: its first row names the columns", name)
		return t
	}

	t.err = t.withPosition(err)
	for i, column := range header {
		t.columns[strings.TrimSpace(column)] = i
	}
	return t
}

const byteOrderMark = "\uFEFF"

// separatorOf returns the separator that is most frequent in the first line.
func separatorOf(text *bufio.Reader) rune {
	start, _ := text.Peek(text.Size()) // the file may be shorter than the buffer
	line, _, _ := strings.Cut(string(start), "\n")
	best := ','
	for _, c := range ";\t" {
		if strings.Count(line, string(c)) > strings.Count(line, string(best)) {
			best = c
		}
	}
	return best
}

// alias makes the file's column named other, if there is one, available under the name column.
func (t *csvReader) alias(other, column string) {
	if i, ok := t.columns[other]; ok {
		t.columns[column] = i
	}
}

// next reads the next row. It returns false at the end of the file and after an error.
func (t *csvReader) next() bool {
	if t.err != nil {
		return false
	}

	record, err := t.csv.Read()
	if errors.Is(err, io.EOF) {
		return false
	}
	t.record = record
	t.err = t.withPosition(err)
	return t.err == nil
}

// withPosition adds file, line and column to the error of a malformed row.
func (t *csvReader) withPosition(err error) error {
	var parseErr *csv.ParseError
	if errors.As(err, &parseErr) {
		return fmt.Errorf("%s:%d:%d: %w", t.name, parseErr.Line, parseErr.Column, parseErr.Err)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", t.name, err)
	}
	return nil
}

// text returns a column's value in the current row, or "" if the file has no such column.
func (t *csvReader) text(column string) string {
	if i, ok := t.columns[column]; ok {
		return t.record[i]
	}
	return ""
}

// number returns a column's value in the current row as an integer. It records any error in t.err.
func (t *csvReader) number(column string) int64 {
	if _, ok := t.columns[column]; !ok {
		names := slices.Sorted(maps.Keys(t.columns))
		hint := "it has " + strings.Join(names, ", ")
		if near := spelling.Nearest(column, names); near != "" {
			hint = fmt.Sprintf("rename %q", near)
		}
		t.fail(column, fmt.Errorf("the file has no such column: %s", hint))
		return 0
	}

	n, err := strconv.ParseInt(strings.TrimSpace(t.text(column)), 10, 64)
	if err != nil {
		t.fail(column, fmt.Errorf("%q is no whole number", t.text(column)))
	}
	return n
}

// fail records an error in a column of the current row, unless there is already an error.
func (t *csvReader) fail(column string, err error) {
	if t.err != nil {
		return
	}

	// If the column is missing, point to the start of the header.
	line := 1
	offset := 1
	if i, ok := t.columns[column]; ok {
		line, offset = t.csv.FieldPos(i)
	}
	t.err = fmt.Errorf("%s:%d:%d: %s: %w", t.name, line, offset, column, err)
}
