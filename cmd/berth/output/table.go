package output

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"berth/internal/words"
)

// Column is one column of a table.
type Column[T any] struct {
	Title string
	Cell  func(*T) string
	Wide  bool // shown only with -o wide
	// IsRare hides the column unless a row has a value for it, or the format is -o wide.
	IsRare bool
	// IsNotable, if set, shows a Wide column in the narrow table too, provided that it's true for one of the rows.
	IsNotable func(*T) bool
	// HasAdvice marks cells that are berth's own messages, which may suggest commands.
	HasAdvice bool
	// IsVerbatim marks user data, such as file names. In all other cells, times are converted to the user's time zone.
	IsVerbatim bool
}

// text returns a row's cell as it should be printed.
func (c *Column[T]) text(p *Printer, row *T) string {
	switch {
	case c.IsVerbatim:
		return cellText(c.Cell(row))
	case c.HasAdvice:
		return cellText(p.Sprintf("%s", c.Cell(row)))
	}
	return cellText(InLocalTime(c.Cell(row)))
}

// table writes rows in aligned columns. The column widths never shrink, so that rows stay aligned when a command that
// watches for changes adds more of them later.
type table struct {
	w        io.Writer
	printer  *Printer
	header   bool                // whether the header has yet to be written
	colorize func(string) string // colors a cell, or is nil if colors are off
	widths   []int
}

// writeRows adds rows to the table, preceded by the header if that hasn't been written yet.
func writeRows[T any](t *table, columns []Column[T], rows []T) {
	var lines [][]string
	if t.header {
		t.header = false
		lines = append(lines, Map(columns, func(c Column[T]) string { return c.Title }))
	}
	for i := range rows {
		lines = append(lines, Map(columns, func(c Column[T]) string { return c.text(t.printer, &rows[i]) }))
	}

	t.widths = growWidths(t.widths, lines)
	writeAligned(t.w, t.widths, lines, t.colorize)
}

// Map returns the result of calling f on each item.
func Map[T, U any](items []T, f func(T) U) []U {
	out := make([]U, 0, len(items))
	for _, x := range items {
		out = append(out, f(x))
	}
	return out
}

// growWidths widens each column to fit its longest cell. Widths are in characters.
func growWidths(widths []int, lines [][]string) []int {
	for _, cells := range lines {
		for i, cell := range cells {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	return widths
}

// columnGap is the number of spaces between columns.
const columnGap = 2

// writeAligned writes lines of cells in columns. It measures each cell before coloring it, because color codes take up
// no width.
func writeAligned(w io.Writer, widths []int, lines [][]string, paint func(string) string) {
	var b strings.Builder
	for _, cells := range lines {
		for i, cell := range cells {
			last := i == len(cells)-1
			width := utf8.RuneCountInString(cell)
			if paint != nil {
				cell = paint(cell)
			}
			b.WriteString(cell)
			if !last {
				b.WriteString(strings.Repeat(" ", widths[i]-width+columnGap))
			}
		}
		b.WriteByte('\n')
	}
	fmt.Fprint(w, b.String())
}

// cellText returns a cell without control characters, or "-" for an empty cell.
func cellText(cell string) string { return cmp.Or(words.Sanitize(cell), "-") }

// YesOrNothing returns the table cell for a boolean, which is "yes" or empty.
func YesOrNothing(isSet bool) string {
	if isSet {
		return "yes"
	}
	return ""
}
