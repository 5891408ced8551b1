package main

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"

	"berth/internal/durablefile"
)

type verdict string

const (
	passed  verdict = "PASS"
	failed  verdict = "FAIL"
	skip    verdict = "N/A"
	notRun  verdict = "-"
	running verdict = "..."
)

type result struct {
	verdict       verdict
	name, details string
	took          time.Duration
}

func (r *result) String() string {
	line := fmt.Sprintf("%-4s  %s", r.verdict, r.name)
	if took := r.took.Round(time.Second); took > 0 {
		line += fmt.Sprintf(" (%s)", took)
	}
	for detail := range strings.Lines(r.details) {
		line += "\n        " + strings.TrimSpace(detail)
	}
	return line + "\n"
}

// section is a file inside the report.
type section struct{ name, text string }

// report is plain text, so that people can read it before they publish it. It's in the txtar format: the summary, then
// files that each start with a line "-- NAME --".
type report struct {
	path       string
	began      time.Time
	versions   string
	results    []result
	whyStopped error
	finished   bool
	commands   []section // name is the command line
	sections   []section
}

// begin adds a running step. The result is valid until the next call.
func (r *report) begin(name string) *result {
	r.commands = append(r.commands, section{name: "\n### " + name})
	r.results = append(r.results, result{verdict: running, name: name})
	return &r.results[len(r.results)-1]
}

// log adds a command to the transcript. Of a command that's polled, only the last answer is kept.
func (r *report) log(command, output string) {
	command = "$ " + command
	for i := len(r.commands) - 1; i >= max(0, len(r.commands)-2); i-- {
		if r.commands[i].name == command && strings.HasPrefix(r.commands[len(r.commands)-1].name, "$") {
			r.commands[i].text = output
			return
		}
	}
	r.commands = append(r.commands, section{command, output})
}

func (r *report) count(v verdict) (n int) {
	for _, result := range r.results {
		if result.verdict == v {
			n++
		}
	}
	return n
}

func (r *report) isPassed() bool { return r.count(failed)+r.count(notRun) == 0 }

func (r *report) total() string {
	outcome := "FAILED"
	switch {
	case !r.finished:
		outcome = "INCOMPLETE"
	case r.isPassed():
		outcome = "PASSED"
	case r.whyStopped != nil:
		outcome = fmt.Sprintf("STOPPED (%v)", r.whyStopped)
	}
	return fmt.Sprintf("%s: %d passed, %d failed, %d not applicable, %d not run, in %s",
		outcome, r.count(passed), r.count(failed), r.count(skip), r.count(notRun), time.Since(r.began).Round(time.Second))
}

func (r *report) save() error {
	var text strings.Builder
	fmt.Fprintf(&text, "berth GPU test report, %s\n%s\n\n%s\n\n", r.began.UTC().Format(time.RFC3339), r.total(), r.versions)
	for i := range r.results {
		text.WriteString(r.results[i].String())
	}
	text.WriteString("\n-- commands.txt --\n")
	for _, c := range r.commands {
		fmt.Fprintln(&text, strings.TrimRight(c.name+"\n"+shorten(c.text, maxOutput), "\n"))
	}
	for _, s := range r.sections {
		fmt.Fprintf(&text, "\n-- %s --\n%s\n", s.name, cmp.Or(shorten(s.text, maxSection), "(empty)"))
	}
	return writeReadable(r.path, redact(text.String()))
}

// These keep the report far below GitHub's limit for attachments, 25 MB.
const (
	maxOutput  = 8 << 10
	maxSection = 1 << 20
)

func shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(fmt.Sprintf("%s\n[%d bytes omitted]\n%s", text[:limit/2], len(text)-limit, text[len(text)-limit/2:]), "")
}

// private matches what mustn't be published, after a label in the first group.
var private = []*regexp.Regexp{
	regexp.MustCompile(`(berth_)[a-z0-9]{12}_[0-9a-f]{32,}`),                      // API keys
	regexp.MustCompile(`(?i)((?:serial(?: number)?|\bPDI|GUID)"? *: *"?)[^"\n]+`), // identify the buyer
	regexp.MustCompile(`(\bserial=)\S+`),                                          // serial numbers in the events of berthd's log
	regexp.MustCompile(`(?m)^( +(?:Process )?Name +: ).+`),                        // nvidia-smi -q shows other processes' arguments
}

func redact(text string) string {
	for _, pattern := range private {
		text = pattern.ReplaceAllString(text, "${1}[redacted]")
	}
	return text
}

// writeReadable syncs the file, in case a GPU takes the machine down, and lets the user who ran sudo read it.
func writeReadable(path, text string) error {
	if err := durablefile.Write(path, []byte(text)); err != nil {
		return err
	}
	return os.Chmod(path, 0o644) // #nosec G302 -- meant to be published
}
