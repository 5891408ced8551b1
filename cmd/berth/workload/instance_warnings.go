package workload

import (
	"fmt"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// berth stops a run or deletes an instance on its own for reasons such as its max duration, its lifetime, a budget or
// idle GPUs. Ahead of that, the server adds a model.Warning that says when it will happen and how to prevent it.
//
// A warning's Fix is a command that would keep the run going. Its Command is whichever command its message already
// suggests, if any. The two can be the same.

// warningSections describes each warning, along with a command that fixes it. Each string is passed through qualify,
// which adds what its commands need to work for this user, such as the workspace or owner.
func warningSections(warnings []model.Warning, qualify func(text string) string) []output.Section {
	var sections []output.Section
	for _, w := range warnings {
		ending := output.Ending(w.EndsAt, w.Brief())
		sections = append(sections,
			output.Section{Label: "Warning", Text: qualify(ending)},
			output.Section{Label: "Hint", Text: qualify(w.Advice)})
		if fix := w.Fix.String(); fix != w.Command { // don't repeat the message's command
			sections = append(sections, output.Section{Label: "Fix", Text: qualify(fix)})
		}
	}
	return sections
}

// warningNotes returns the lines for each of an instance's warnings that has a fix, and a line that says who is
// waiting for the instance's resources.
func warningNotes(n *cli.NameResolver, i *model.Instance) (notes []string) {
	for _, w := range i.Warnings {
		if w.Fix.Command == "" {
			continue
		}

		text := message.Plain(i.Name+" "+output.Ending(w.EndsAt, w.Brief())).Advise("%s", w.Advice)
		if w.Command == "" { // the message doesn't suggest a command, so add the fix
			text = text.Advise("To keep it running: %s", w.Fix)
		}
		for _, line := range text.Lines() {
			notes = append(notes, n.About(i, line))
		}
	}

	if i.InTheWay != "" {
		notes = append(notes, n.About(i, i.InTheWay))
	}
	return notes
}

// preemptionLines says when a newly placed run will have to give up its resources to other work.
func preemptionLines(i *model.Instance) (lines []string) {
	if w := model.Warnings(i.Warnings).Of(model.ReasonReserved); w != nil {
		lines = append(lines, output.Ending(w.EndsAt, w.Brief()))
		lines = append(lines, w.Lines()[1:]...) // the advice that follows the first line
	}
	if i.Borrowed {
		lines = append(lines, borrowedText)
	}
	return lines
}

// endText says when and why an instance or its run will be ended automatically. It omits the reason if the instance is
// simply reaching the end of its lifetime and there is no warning yet.
func endText(i *model.Instance) string {
	switch {
	case i.EndsAt.IsZero():
		return ""
	case i.EndsReason == model.ReasonLifetime && len(i.Warnings) == 0:
		return output.Remaining(i.EndsAt)
	}
	return output.Remaining(i.EndsAt) + " (" + words.Reason(i.EndsReason) + ")"
}

// runEndText says when and why a run will be ended automatically.
func runEndText(r *model.Run) string {
	// The run ends at its max duration or at the earliest warning's deadline, whichever comes first.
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
	case !r.ExpiresAt.IsZero(): // the deadline for a queued run to start
		return output.Remaining(r.ExpiresAt)
	}
	return ""
}

// maxDurationText returns a run's maximum duration and, unless the run has finished, the time when that's reached.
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

// arrayCUDAWarning says how many of an array's tasks couldn't use their GPUs, or returns "" if all could. It also
// returns "" for an instance that isn't an array, whose status message already includes such a warning.
func arrayCUDAWarning(i *model.Instance) string {
	if i.JobArray == nil || i.JobArray.CUDATooNew == 0 {
		return ""
	}
	return fmt.Sprintf("a program's CUDA version was too new for the GPU in %s (for details: berth logs %s)",
		words.Count(i.JobArray.CUDATooNew, "task"), i.Name)
}
