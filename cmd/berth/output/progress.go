package output

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"berth/cmd/berth/local"
	"berth/internal/words"
)

// Progress shows how an operation advances: on a terminal in one line that is rewritten, elsewhere
// with a new line for each change.
type Progress struct {
	w      io.Writer
	IsLive bool   // w is a terminal
	last   string // the line that is shown
	reason string // of the last ShowState
	advice string // the latest advice that was printed
}

// clearLine is the ANSI code that moves the cursor to the start of the line, and erases the line.
const clearLine = "\r\x1b[K"

// NewProgress returns a progress display on w.
func NewProgress(env local.Env, w io.Writer) *Progress {
	return &Progress{w: w, IsLive: supportsANSI(env, w)}
}

// Show writes a line unless it equals the previous line.
func (p *Progress) Show(line string) {
	line = words.Sanitize(InLocalTime(line))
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
	fmt.Fprint(p.w, clearLine+line)
}

// Clear removes the progress line from the terminal.
func (p *Progress) Clear() {
	if p.IsLive && p.last != "" {
		fmt.Fprint(p.w, clearLine)
	}
}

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
	fmt.Fprintf(p.w, clearLine+"%s\n", strings.Join(wrap(text, width-1), "\n"))
}

// ShowWithAdvice is Show for a status that comes with advice. New advice is printed below its status, and both stay on
// the screen.
func (p *Progress) ShowWithAdvice(text, advice string) {
	if advice == p.advice {
		p.Show(text)
		return
	}
	p.Clear()
	p.last = words.Sanitize(text)
	p.advice = advice
	fmt.Fprintf(p.w, "%s\n  %s\n", p.last, words.Sanitize(advice))
}

// wordOrCommand matches a suggested berth command up to the next ; or ), or else one word.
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

// Bar draws a progress bar.
func Bar(percent int) string {
	const width = 20
	full := min(max(percent, 0), 100) * width / 100
	return "[" + strings.Repeat("#", full) + strings.Repeat("-", width-full) + "]"
}

// ProgressStep is the number of bytes of a transfer between two updates of the display, so that the display
// doesn't slow the transfer down.
const ProgressStep = 4 << 20
