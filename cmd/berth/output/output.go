// Package output formats command results as tables, detail views, JSON or YAML. A View describes how to display one
// type of object.
package output

import (
	"fmt"
	"io"
	"slices"

	"berth/cmd/berth/local"
	"berth/internal/words"
)

// View describes how to display objects of one type. It doesn't apply to JSON and YAML, which show the object itself.
type View[T any] struct {
	Columns []Column[T]

	// ID returns a unique identifier. It can be nil if names are unique.
	ID func(*T) string

	// Name returns the name that other commands accept, for -o name. If it's nil, the first column is used.
	Name func(*T) string

	// Detail returns the sections of the page that describes a single object.
	Detail func(*T) []Section

	// Notes, if not nil, returns lines to show below a list's table.
	Notes func(*T) []string

	// Total, if not nil, returns a line that sums up a list that isn't empty.
	Total func([]T) string
}

// NameOf returns the name of an object.
func (v *View[T]) NameOf(item *T) string {
	if v.Name == nil {
		return v.Columns[0].Cell(item)
	}
	return v.Name(item)
}

// IDOf returns the ID of an object.
func (v *View[T]) IDOf(item *T) string {
	if v.ID == nil {
		return v.NameOf(item)
	}
	return v.ID(item)
}

// Section is one part of an object's detail page: a label followed by either text or rows of cells.
type Section struct {
	Label string
	Text  string
	Rows  [][]string
	// IsVerbatim marks user data, such as a program's output, which must not be rewritten by Printer.Sprintf.
	IsVerbatim bool
}

// Printer writes command results to Stdout in the format selected by --output.
type Printer struct {
	Stdout    io.Writer
	Format    string // table, wide, json, yaml or name
	NoHeaders bool
	Env       local.Env // for TERM and NO_COLOR
	// CompleteCommands, if not nil, adds global flags such as the workspace to the commands that a message suggests.
	CompleteCommands func(text string) string
}

// Sprintf formats a message for people. It converts times to the user's time zone, and adds global flags to suggested
// commands.
func (p *Printer) Sprintf(format string, args ...any) string {
	text := InLocalTime(fmt.Sprintf(format, args...))
	if p == nil || p.CompleteCommands == nil {
		return text
	}
	return p.CompleteCommands(text)
}

// NewTable returns a table to share between calls to PrintChanges.
func (p *Printer) NewTable() *table {
	return &table{w: p.Stdout, printer: p, header: !p.NoHeaders, colorize: stateColorizer(p.Env, p.Stdout)}
}

// IsMachineReadable reports whether the format is JSON or YAML.
func (p *Printer) IsMachineReadable() bool { return p.Format == "json" || p.Format == "yaml" }

// IsForPeople reports whether the format is a table, so that a command may add sentences to its result.
func (p *Printer) IsForPeople() bool { return p.Format == "table" || p.Format == "wide" }

// PrintList writes a list. In JSON and YAML, the whole list is one document.
func PrintList[T any](p *Printer, view View[T], items []T) error {
	if p.IsMachineReadable() {
		if items == nil {
			items = []T{} // an empty list is [] in JSON, not null
		}
		return p.WriteDocument(items)
	}
	printRows(p, p.NewTable(), view, items, false /* isStream */)
	return nil
}

// PrintChanges writes the objects that a watch has reported. Each is one line in JSON, or one document in YAML.
func PrintChanges[T any](p *Printer, t *table, view View[T], items []T) error {
	switch p.Format {
	case "json":
		enc := NewJSONEncoder(p.Stdout)
		for i := range items {
			if err := enc.Encode(&items[i]); err != nil {
				return err
			}
		}
	case "yaml":
		for i := range items {
			fmt.Fprintln(p.Stdout, "---")
			if err := p.WriteDocument(&items[i]); err != nil {
				return err
			}
		}
	default:
		printRows(p, t, view, items, true /* isStream */)
	}
	return nil
}

// printRows writes items as table rows or names. isStream means that more rows will be added to the table later, so
// columns are kept even if they're empty so far.
func printRows[T any](p *Printer, t *table, view View[T], items []T, isStream bool) {
	if p.Format == "name" {
		for i := range items {
			p.PrintLine("%s", view.NameOf(&items[i]))
		}
		return
	}

	columns := view.Columns
	if p.Format != "wide" {
		isHidden := func(c Column[T]) bool { return !showsInNarrowTable(c, items, isStream) }
		columns = slices.DeleteFunc(slices.Clone(columns), isHidden)
	}
	writeRows(t, columns, items)
}

// showsInNarrowTable reports whether a table of items has the column c without -o wide. isStream is as in printRows.
func showsInNarrowTable[T any](c Column[T], items []T, isStream bool) bool {
	switch {
	case isStream: // later rows are unknown, so the choice can't depend on the rows
		return !c.Wide
	case c.IsNotable != nil:
		return slices.ContainsFunc(items, func(item T) bool { return c.IsNotable(&item) })
	case c.Wide:
		return false
	case c.IsRare:
		return slices.ContainsFunc(items, func(item T) bool { return c.Cell(&item) != "" })
	}
	return true
}

// PrintObject writes one object. The table formats show the sections that detail returns, and the other formats work as
// in PrintResult.
func PrintObject[T any](p *Printer, object *T, name string, detail func(*T) []Section) error {
	if !p.IsForPeople() {
		return p.PrintResult(object, name, "")
	}
	p.WriteSections(detail(object))
	return nil
}

// PrintResult reports what a command has done. Depending on the output format, it writes a sentence for people, the
// object as JSON or YAML, or just its name.
func (p *Printer) PrintResult(object any, name, format string, args ...any) error {
	switch {
	case p.IsMachineReadable():
		return p.WriteDocument(object)
	case p.Format == "name":
		p.PrintLine("%s", name)
	default:
		p.PrintLine(format, args...)
	}
	return nil
}

// PrintDone is like PrintResult, for a command that has no object to show, such as one that deletes it.
func (p *Printer) PrintDone(name, format string, args ...any) error {
	return p.PrintResult(map[string]string{"name": name}, name, format, args...)
}

// PrintLine writes a line to standard output.
func (p *Printer) PrintLine(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if p.IsForPeople() {
		text = p.Sprintf("%s", text)
	}
	fmt.Fprintln(p.Stdout, words.Sanitize(text))
}

// WriteSections writes an object's detail page.
func (p *Printer) WriteSections(sections []Section) {
	// Align the text of all sections after the longest label.
	var widths []int
	for _, s := range sections {
		if s.Text != "" {
			widths = growWidths(widths, [][]string{{s.Label + ":", ""}})
		}
	}

	paint := stateColorizer(p.Env, p.Stdout)
	for _, s := range sections {
		show := func(text string) string {
			if !s.IsVerbatim {
				text = p.Sprintf("%s", text)
			}
			return cellText(text)
		}

		switch {
		case s.Text != "":
			writeAligned(p.Stdout, widths, [][]string{{s.Label + ":", show(s.Text)}}, paint)
		case len(s.Rows) > 0:
			fmt.Fprintf(p.Stdout, "%s:\n", s.Label)
		}

		// Rows are indented below their label, and aligned only with each other.
		rows := Map(s.Rows, func(cells []string) []string {
			cells = Map(cells, show)
			cells[0] = "  " + cells[0]
			return cells
		})
		writeAligned(p.Stdout, growWidths(nil, rows), rows, paint)
	}
}

// WriteDocument writes v as JSON, or as YAML if that is the format.
func (p *Printer) WriteDocument(v any) error {
	if p.Format == "yaml" {
		text, err := marshalYAML(v)
		if err != nil {
			return err
		}
		_, err = p.Stdout.Write(text)
		return err
	}

	enc := NewJSONEncoder(p.Stdout)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}
