package metricsfile

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
)

// A CSV file is a log if it has a column that's an axis key, such as "step". Package encoding/csv isn't used, because it
// has no limit on the length of a row.

const (
	// maxCSVBytes is the most that's read from a job's CSV files together.
	maxCSVBytes = 64 << 20
	maxRowBytes = 64 << 10
	maxColumns  = 1000
)

// readHeader returns the column names of a CSV file and the offset of its first row. It returns no names unless the file
// is a log.
func readHeader(file io.ReaderAt) (columns [][]byte, end int64) {
	line, err := bufio.NewReader(io.NewSectionReader(file, 0, maxRowBytes)).ReadBytes('\n')
	if err != nil {
		return nil, 0
	}

	hasAxis := false
	rest := bytes.TrimPrefix(line, byteOrderMark)
	for len(rest) > 0 && len(columns) < maxColumns {
		var name []byte
		name, rest = nextCell(rest)
		if lower := bytes.ToLower(name); slices.Contains(axisKeys, string(lower)) {
			name = lower
			hasAxis = true
		}
		columns = append(columns, name)
	}

	if !hasAxis {
		return nil, 0
	}
	return columns, int64(len(line))
}

// readCSV reads the numbers in the rows from offset start on. If that's more than budget bytes, it leaves out the rows
// in the middle. Unless finished is set, it ignores a last row without a newline, which may end in half a number.
func readCSV(file *io.SectionReader, start, budget int64, finished bool) contents {
	columns, headerEnd := readHeader(file)
	if columns == nil {
		return contents{}
	}
	r := &csvReader{table: newTable(), columns: columns}

	start = max(start, headerEnd)
	size := file.Size() - start
	if size <= budget {
		r.readRows(newRowReader(file, start, size), finished)
		return r.table.contents()
	}

	half := budget / 2
	r.readRows(newRowReader(file, start, half), false)

	tail := newRowReader(file, file.Size()-half, half)
	skipRow(tail) // the tail starts in the middle of one
	r.readRows(tail, finished)

	found := r.table.contents()
	found.problem = "the CSV logs are too large to read in full, so the charts skip some steps. Log less often"
	return found
}

func newRowReader(file io.ReaderAt, offset, size int64) *bufio.Reader {
	return bufio.NewReaderSize(io.NewSectionReader(file, offset, size), maxRowBytes)
}

// skipRow skips the rest of a row, however long it is.
func skipRow(in *bufio.Reader) {
	for {
		if _, err := in.ReadSlice('\n'); !errors.Is(err, bufio.ErrBufferFull) {
			return
		}
	}
}

// csvReader adds the rows of a CSV file to a table.
type csvReader struct {
	table   *table
	columns [][]byte
	entries []entry // reused for each row
}

// readRows adds all rows that aren't too long. keepLast says whether to add a last row that has no newline.
func (r *csvReader) readRows(in *bufio.Reader, keepLast bool) {
	for {
		row, err := in.ReadSlice('\n')
		switch {
		case err == nil:
			r.addRow(row)
		case errors.Is(err, bufio.ErrBufferFull):
			skipRow(in)
		case errors.Is(err, io.EOF) && keepLast:
			r.addRow(row)
			return
		default:
			return
		}
	}
}

// addRow adds the numbers in a row. An empty cell is a null (see nulls.go), and other cells are ignored.
func (r *csvReader) addRow(row []byte) {
	numbers := record{entries: r.entries[:0]}
	for _, name := range r.columns {
		if len(row) == 0 {
			break
		}

		var cell []byte
		cell, row = nextCell(row)
		if len(cell) == 0 {
			numbers.addNull(r.table, name)
			continue
		}
		if v, ok := parseNumber(cell); ok {
			numbers.add(r.table.find(name), name, v)
		}
	}

	// A row without a step, such as a final line of averages, would make the table give up on its axis.
	if numbers.axis != "" {
		r.table.add(&numbers)
	}
	r.entries = numbers.entries
}

// nextCell returns the first cell of a row without its quotes and padding, and the cells after it.
func nextCell(row []byte) (cell, rest []byte) {
	cell = row
	quoted := false
	for i, c := range row {
		if c == '"' {
			quoted = !quoted
		}
		if c == ',' && !quoted {
			cell = row[:i]
			rest = row[i+1:]
			break
		}
	}
	return bytes.Trim(cell, "\" \t\r\n"), rest
}
