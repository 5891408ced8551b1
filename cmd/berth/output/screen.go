package output

import (
	"fmt"
	"strings"
)

// Screen redraws a list on a terminal, replacing the previous one.
type Screen struct {
	p     *Printer
	lines int // the height of the previous list
}

// NewScreen returns a Screen, or nil if the printer's output isn't a table on a terminal.
func NewScreen(p *Printer) *Screen {
	if !p.IsForPeople() || !supportsANSI(p.Env, p.Stdout) {
		return nil
	}
	return &Screen{p: p}
}

// ShowList is like Show, but for a list of objects.
func ShowList[T any](s *Screen, view View[T], items []T) {
	var text strings.Builder
	t := s.p.NewTable()
	t.w = &text
	printRows(s.p, t, view, items, false /* isStream */)
	s.Show(text.String())
}

// Show replaces the previous text. If the text doesn't fit on the terminal, the last line says how much is hidden.
func (s *Screen) Show(text string) {
	lines := strings.SplitAfter(strings.TrimSuffix(text, "\n"), "\n")

	// Keep one row free for the cursor. Even a tiny terminal shows one line of text and the count of hidden lines.
	_, height := TerminalSize(s.p.Stdout)
	maxLines := max(height, 3) - 1
	if len(lines) > maxLines {
		shown := maxLines - 1
		hidden := len(lines) - shown
		lines = append(lines[:shown], fmt.Sprintf("%d more (enlarge the window or use --once)", hidden))
	}

	erasePrevious := clearToEnd
	if s.lines > 0 {
		erasePrevious = fmt.Sprintf(moveUpFormat, s.lines) + clearToEnd
	}

	s.lines = len(lines)
	fmt.Fprint(s.p.Stdout, erasePrevious+lineWrapOff+strings.Join(lines, "")+lineWrapOn+"\n")
}

// These are terminal control sequences from ECMA-48 and DEC. With line wrap off, the terminal truncates long lines.
const (
	lineWrapOff  = "\x1b[?7l"
	lineWrapOn   = "\x1b[?7h"
	clearToEnd   = "\r\x1b[J"
	moveUpFormat = "\x1b[%dA"
)
