package admin

import (
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/model/message"
)

// printOutcome is PrintResult for a message whose advice, if any, goes on a second line.
func printOutcome(a *cli.App, object any, name string, text message.Text) error {
	err := a.PrintResult(object, name, "%s", text.Brief())
	if err == nil && a.IsForPeople() && text.Advice != "" {
		a.PrintLine("%s", text.Advice)
	}
	return err
}

// messageSection shows the cause next to the label, and the advice below it.
func messageSection(label string, text message.Text) output.Section {
	s := output.Section{Label: label, Text: text.Brief()}
	if text.Advice != "" {
		s.Rows = [][]string{{text.Advice}}
	}
	return s
}

// noticeRows returns a row for each notice, followed by an indented row for its advice.
func noticeRows(notices []gpu.Notice) (rows [][]string) {
	for _, n := range notices {
		rows = append(rows, []string{n.Brief()})
		if n.Advice != "" {
			rows = append(rows, []string{"  " + n.Advice})
		}
	}
	return rows
}
