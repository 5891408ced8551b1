package admin

import (
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/message"
)

// A message.Text has two parts: a brief statement of what happened, and optional advice on what to do about it. The
// helpers in this file lay out the advice on separate lines below the statement.

// printOutcome is like App.PrintResult, but in human-readable output it also prints the message's advice.
func printOutcome(a *cli.App, object any, name string, text message.Text) error {
	if err := a.PrintResult(object, name, "%s", text.Brief()); err != nil {
		return err
	}

	if a.IsForPeople() {
		for _, line := range text.AdviceLines() {
			a.PrintLine("%s", line)
		}
	}
	return nil
}

// messageSection returns a section that shows a message next to the label, with its advice below.
func messageSection(label string, text message.Text) output.Section {
	s := output.Section{Label: label, Text: text.Brief()}
	for _, line := range text.AdviceLines() {
		s.Rows = append(s.Rows, []string{line})
	}
	return s
}

// noticeRows returns a row for each GPU notice, followed by indented rows for its advice. A notice is a warning that
// doesn't affect scheduling.
func noticeRows(notices []gpu.Notice) (rows [][]string) {
	for _, n := range notices {
		rows = append(rows, []string{n.Brief()})
		for _, line := range n.AdviceLines() {
			rows = append(rows, []string{"  " + line})
		}
	}
	return rows
}
