package output

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"berth/cmd/berth/local"
	"berth/internal/words"
)

// Progress shows an operation's progress. On a terminal, it rewrites a single line. Elsewhere, it prints a new line for
// each change.
type Progress struct {
	w      io.Writer
	IsLive bool   // whether w is a terminal
	last   string // the line currently shown
	reason string // the reason last passed to ShowState
	advice string // the advice last printed

	now       func() time.Time
	printedAt time.Time // when last was printed, if w isn't a terminal
}

// clearLine is the ANSI sequence that erases the line and moves the cursor to its start.
const clearLine = "\r\x1b[K"

// NewProgress returns a progress display on w.
func NewProgress(env local.Env, w io.Writer) *Progress {
	return &Progress{w: w, IsLive: supportsANSI(env, w), now: time.Now}
}

// Show writes a line unless it equals the previous line.
func (p *Progress) Show(line string) {
	line = words.Sanitize(InLocalTime(line))
	if line == p.last || p.isThrottled(line) {
		return
	}

	p.last = line
	if !p.IsLive {
		p.printedAt = p.now()
		fmt.Fprintln(p.w, line)
		return
	}

	// Truncate the line to the terminal's width, because clearLine can't erase a line that has wrapped.
	if width, _ := TerminalSize(p.w); utf8.RuneCountInString(line) >= width {
		line = string([]rune(line)[:max(width-2, 0)]) + "…"
	}
	fmt.Fprint(p.w, clearLine+line)
}

// countInterval is how often a status is printed again if only its byte count has changed. It doesn't apply to a
// terminal, where the line is rewritten in place.
const countInterval = 15 * time.Second

// byteCount matches the count in a status such as "saving image (1.2 GiB written)".
var byteCount = regexp.MustCompile(`[\d.]+ \w*B written`)

// isThrottled reports whether to skip line because it differs from the last line only in its byte count, and
// countInterval hasn't passed yet.
func (p *Progress) isThrottled(line string) bool {
	sameStatus := byteCount.ReplaceAllString(line, "") == byteCount.ReplaceAllString(p.last, "")
	return !p.IsLive && sameStatus && p.now().Sub(p.printedAt) < countInterval
}

// Clear removes the progress line from the terminal.
func (p *Progress) Clear() {
	if p.IsLive && p.last != "" {
		fmt.Fprint(p.w, clearLine)
	}
}

// ShowState is like Show, but for a status with a reason code. The first status with a new reason isn't truncated to
// fit the terminal. Instead, it's wrapped and left on the screen, so that people can read all of it.
func (p *Progress) ShowState(reason, text string) {
	text = words.Sanitize(text)
	newReason := reason != p.reason
	p.reason = reason

	width, _ := TerminalSize(p.w)
	if !p.IsLive || !newReason || utf8.RuneCountInString(text) < width {
		p.Show(text)
		return
	}

	p.last = text
	fmt.Fprintf(p.w, clearLine+"%s\n", strings.Join(wrap(text, width-1), "\n"))
}

// ShowWithAdvice is like Show, but for a status that comes with advice on what to do. When the advice changes, it's
// printed below the status, and both lines stay on the screen.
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

// wrap breaks text into lines of at most width characters, and indents all but the first. A longer word gets its own
// line. A suggested command counts as one word, because a line break would cut it short when it's pasted.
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

// ProgressStep is how many bytes a transfer moves between display updates, so that the display doesn't slow it down.
const ProgressStep = 4 << 20
