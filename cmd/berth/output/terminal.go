package output

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"berth/internal/prompt"
	"berth/internal/words"
)

// TerminalSize returns the size of a terminal in characters, or 80 by 24 if the size is unknown.
func TerminalSize(stream any) (width, height int) {
	if f, ok := stream.(prompt.FileDescriptor); ok {
		width, height, _ = term.GetSize(int(f.Fd()))
	}
	return cmp.Or(width, 80), cmp.Or(height, 24)
}

// supportsANSI reports whether the stream is a terminal that can show colours and move the cursor.
func supportsANSI(stream any) bool { return prompt.IsTerminal(stream) && os.Getenv("TERM") != "dumb" }

// hasColours reports whether the stream is a terminal on which colours aren't switched off (https://no-color.org).
func hasColours(stream any) bool { return os.Getenv("NO_COLOR") == "" && supportsANSI(stream) }

// stateColorizer returns a function that colours states such as RUNNING, or nil if the stream has no colours.
func stateColorizer(stream io.Writer) func(string) string {
	if !hasColours(stream) {
		return nil
	}
	return func(cell string) string {
		switch cell {
		case "RUNNING", "SUCCEEDED", "running", "ready", "free", "healthy", "ok":
			return "\x1b[32m" + cell + "\x1b[0m"
		case "PENDING", "pending", "assigned", "pulling", "starting", "stopping", "releasing", "unavailable", "worn", "single GPU only", "warn":
			return "\x1b[33m" + cell + "\x1b[0m"
		case "FAILED", "failed", "lost", "stuck", "unhealthy", "broken", "missing", "not ready", "unreachable", "fail":
			return "\x1b[31m" + cell + "\x1b[0m"
		}
		return cell
	}
}

// Progress shows how an operation advances: on a terminal in one line that is rewritten, elsewhere
// with a new line for each change.
type Progress struct {
	w      io.Writer
	IsLive bool   // w is a terminal
	last   string // the line that is shown
	reason string // of the last ShowState
}

// NewProgress returns a progress display on w.
func NewProgress(w io.Writer) *Progress {
	return &Progress{w: w, IsLive: supportsANSI(w)}
}

// Show writes a line unless it equals the previous line.
func (p *Progress) Show(line string) {
	line = words.Sanitize(line)
	if line == p.last {
		return
	}
	p.last = line
	if !p.IsLive {
		fmt.Fprintln(p.w, line)
		return
	}
	if width, _ := TerminalSize(p.w); utf8.RuneCountInString(line) >= width {
		line = string([]rune(line)[:max(width-2, 0)]) + "…"
	}
	fmt.Fprintf(p.w, "\r\x1b[K%s", line)
}

// Bar draws a progress bar.
func Bar(percent int) string {
	const width = 20
	full := min(max(percent, 0), 100) * width / 100
	return "[" + strings.Repeat("#", full) + strings.Repeat("-", width-full) + "]"
}

// Clear removes the progress line from the terminal.
func (p *Progress) Clear() {
	if p.IsLive && p.last != "" {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}

// ProgressStep is the number of bytes of a transfer between two updates of the display, so that the display
// doesn't slow the transfer down.
const ProgressStep = 4 << 20

// ShowState is Show for a status text. reason is the code for the cause of the status. The first text with a new reason
// isn't cut if it is too long for the terminal: the text is wrapped and stays on the screen, so that people can read
// it.
func (p *Progress) ShowState(reason, text string) {
	text = words.Sanitize(text)
	isNew := reason != p.reason
	p.reason = reason
	width, _ := TerminalSize(p.w)
	if !p.IsLive || !isNew || utf8.RuneCountInString(text) < width {
		p.Show(text)
		return
	}
	p.last = text
	fmt.Fprintf(p.w, "\r\x1b[K%s\n", strings.Join(wrap(text, width-1), "\n"))
}

var wordOrCommand = regexp.MustCompile(`\(?(sudo )?berth [^;)]*[;)]?\S*|\S+`)

// wrap divides a text between words into lines of at most width characters. Later lines are indented. A
// longer word has a line of its own. A suggested command counts as one word, because a line break would end the command
// when people paste the command.
func wrap(text string, width int) []string {
	var lines []string
	line := ""
	for _, word := range wordOrCommand.FindAllString(text, -1) {
		switch {
		case line == "":
			line = word
		case utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width:
			lines = append(lines, line)
			line = "  " + word
		default:
			line += " " + word
		}
	}
	return append(lines, line)
}

// Codes of a terminal (ECMA-48 and DEC). Without line wrap, the terminal cuts lines that are too long.
const (
	lineWrapOff  = "\x1b[?7l"
	lineWrapOn   = "\x1b[?7h"
	clearToEnd   = "\r\x1b[J"
	moveUpFormat = "\x1b[%dA"
)

// Screen shows a list on a terminal in place of the previous list.
type Screen struct {
	p     *Printer
	lines int // of the previous list
}

// NewScreen returns a Screen, or nil if the printer's output isn't a table on a terminal.
func NewScreen(p *Printer) *Screen {
	if !p.IsForPeople() || !supportsANSI(p.Stdout) {
		return nil
	}
	return &Screen{p: p}
}

// ShowList is Show for a list.
func ShowList[T any](s *Screen, view View[T], items []T) {
	var text strings.Builder
	t := s.p.NewTable()
	t.w = &text
	printRows(s.p, t, view, items)
	s.Show(text.String())
}

// Show replaces the previous text. Lines that don't fit on the terminal are counted in the last line.
func (s *Screen) Show(text string) {
	lines := strings.SplitAfter(strings.TrimSuffix(text, "\n"), "\n")
	_, height := TerminalSize(s.p.Stdout)
	if most := max(height, 3) - 1; len(lines) > most {
		hidden := len(lines) - most + 1
		lines = append(lines[:most-1], fmt.Sprintf("%d more: a larger window or --once shows them", hidden))
	}
	before := clearToEnd
	if s.lines > 0 {
		before = fmt.Sprintf(moveUpFormat, s.lines) + clearToEnd
	}
	s.lines = len(lines)
	fmt.Fprint(s.p.Stdout, before+lineWrapOff+strings.Join(lines, "")+lineWrapOn+"\n")
}
