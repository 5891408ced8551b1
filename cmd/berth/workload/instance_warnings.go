package workload

import (
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// berth ends a run or an instance by itself for reasons such as its max duration, its lifetime, a budget or idle GPUs.
// Some time before, the server adds a model.Warning with the time of the end, and with a fix that prevents the end.

// warningSections describe what ends soon, each with a command that prevents the end. complete completes the commands.
func warningSections(warnings []model.Warning, complete func(text string) string) []output.Section {
	var sections []output.Section
	for _, w := range warnings {
		sections = append(sections, output.Section{
			Label: "Warning",
			Text:  complete(output.Ending(w.EndsAt, w.Brief())),
		},
			output.Section{Label: "Hint", Text: complete(w.Advice)})
		if fix := w.Fix.String(); fix != w.Command {
			sections = append(sections, output.Section{Label: "Fix", Text: complete(fix)})
		}
	}
	return sections
}

// warningNotes returns a line for each warning of an instance that has a fix, and a line that says who waits for the
// resources that the instance holds.
func warningNotes(n *cli.NameResolver, i *model.Instance) (notes []string) {
	for _, w := range i.Warnings {
		text := message.Plain(i.Name+" "+output.Ending(w.EndsAt, w.Brief())).Advise("%s", w.Advice)
		if w.Command == "" { // some messages have a command of their own
			text = text.Advise("To keep it running: %s", w.Fix)
		}
		if w.Fix.Command != "" {
			for _, line := range text.Lines() {
				notes = append(notes, n.About(i, line))
			}
		}
	}

	if i.InTheWay != "" {
		notes = append(notes, n.About(i, i.InTheWay))
	}
	return notes
}

// termLines say when a run that has just got its place must make room for other work.
func termLines(i *model.Instance) (lines []string) {
	if w := model.Warnings(i.Warnings).Of(model.ReasonReserved); w != nil {
		lines = append(lines, output.Ending(w.EndsAt, w.Brief()))
		lines = append(lines, w.Lines()[1:]...)
	}
	if i.Borrowed {
		lines = append(lines, borrowedText)
	}
	return lines
}

// endText returns when an instance or its run ends by itself, and why. If the reason is the instance's lifetime, the
// reason is shown only once there is a warning that the end is near.
func endText(i *model.Instance) string {
	switch {
	case i.EndsAt.IsZero():
		return ""
	case i.EndsReason == model.ReasonLifetime && len(i.Warnings) == 0:
		return output.Remaining(i.EndsAt)
	}
	return output.Remaining(i.EndsAt) + " (" + words.Reason(i.EndsReason) + ")"
}

// runEndText returns when a run ends by itself, and why.
func runEndText(r *model.Run) string {
	end := r.LatestEnd()
	reason := model.ReasonMaxDuration
	for _, w := range r.Warnings {
		if end.IsZero() || w.EndsAt.Before(end) {
			end = w.EndsAt
			reason = w.Reason
		}
	}

	switch {
	case r.Phase.IsTerminal():
		return ""
	case !end.IsZero():
		return output.Remaining(end) + " (" + words.Reason(reason) + ")"
	case !r.ExpiresAt.IsZero():
		return output.Remaining(r.ExpiresAt)
	}
	return ""
}

// maxDurationText returns the maximum duration of a run and, while the run lives, its end.
func maxDurationText(r *model.Run) string {
	if r.Spec.MaxDuration == 0 {
		return ""
	}
	text := words.Seconds(r.Spec.MaxDuration)
	if end := r.LatestEnd(); !end.IsZero() && !r.Phase.IsTerminal() {
		text += ", ends at " + output.Time(end)
	}
	return text
}
