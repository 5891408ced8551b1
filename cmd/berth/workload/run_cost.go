package workload

import (
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// rateText returns a run's hourly price, or "" if the run is free.
func rateText(r *model.Run) string {
	if r.Rate == 0 {
		return ""
	}
	return words.Money(r.Rate) + "/h"
}

// priceText returns the hourly price and how long the budget will last at that price, or "" for a free run.
func priceText(p *model.RunPrice) string { return priceMessage(p).Message }

// priceBesideWarnings is like priceText, but for output that also lists the instance's warnings. It doesn't say when
// the budget runs out if a warning already does.
func priceBesideWarnings(inst *model.Instance) string {
	hasBudgetWarning := model.Warnings(inst.Warnings).Of(model.ReasonAnyBudget) != nil
	if inst.Price == nil || !hasBudgetWarning {
		return priceText(inst.Price)
	}
	return priceText(&model.RunPrice{Rate: inst.Price.Rate, Note: inst.Price.Note})
}

// priceMessage is priceText with the advice kept separate.
func priceMessage(p *model.RunPrice) message.Text {
	if p == nil {
		return message.Text{}
	}

	text := words.Money(p.Rate) + "/h"
	if p.Note != "" {
		text += " (" + p.Note + ")"
	}
	if p.PaidUntil.IsZero() {
		return message.Plain(text)
	}

	forecast := message.New("%s; %s runs out around %s", text, p.Budget, output.ExpectedTime(p.PaidUntil))
	if p.Fix.Command == "" {
		return forecast
	}
	return forecast.Advise("To keep running: %s", p.Fix)
}

// printPrice prints the price, if there is one, indented under a status line.
func printPrice(a *cli.App, p *model.RunPrice) {
	if p == nil {
		return
	}
	for _, line := range priceMessage(p).Lines() {
		a.PrintLine("  %s", line)
	}
}

// hasBudgetEnd reports whether a budget is expected to run out and stop the instance.
func hasBudgetEnd(inst *model.Instance) bool {
	return inst.Price != nil && !inst.Price.PaidUntil.IsZero()
}

// notePrice is like printPrice, but prints the price as a note that starts with the instance's name.
func notePrice(a *cli.App, inst *model.Instance) {
	if inst.Price == nil {
		return
	}
	for _, line := range priceMessage(inst.Price).Prefix("%s: ", inst.Name).Lines() {
		a.PrintNote("%s", line)
	}
}

// costText returns what a run has cost so far, or "" if the run is free.
func costText(r *model.Run) string {
	if r.Rate == 0 && r.Cost == 0 {
		return ""
	}
	return words.Money(r.Cost)
}

// moneySections describes what a run costs and how long it's paid for.
func moneySections(r *model.Run) []output.Section {
	sections := []output.Section{
		{Label: "Rate", Text: rateText(r)},
		{Label: "Cost", Text: costText(r)},
	}

	if r.Rate > 0 {
		sections = append(sections, output.Section{Label: "Charged time", Text: words.Millis(r.ChargedMS)})
	}
	if r.UnpaidMS > 0 {
		sections = append(sections, output.Section{Label: "Unpaid time", Text: words.Millis(r.UnpaidMS)})
	}

	sections = append(sections, unusedSections(r)...)
	if !r.PaidUntil.IsZero() && !r.Phase.IsTerminal() {
		sections = append(sections, output.Section{
			Label: "Paid until",
			Text:  output.Time(r.PaidUntil) + ", renewed as long as the budget allows",
		})
	}

	if !r.Phase.IsTerminal() {
		label := "Queue deadline"
		// An external run is work that a client reports from outside the cluster. It never queues, but it ends at
		// ExpiresAt unless the client renews it.
		if r.Kind == model.KindExternal {
			label = "Expires"
		}
		sections = append(sections, output.Section{Label: label, Text: output.Time(r.ExpiresAt)})
	}
	return append(sections, output.Section{Label: "Max duration", Text: maxDurationText(r)})
}

// unusedSections explains a run's cost: the rates that it had before, and how long its GPUs went unused because they
// were broken or idle, or the start was slow.
func unusedSections(r *model.Run) (sections []output.Section) {
	for _, p := range r.EarlierRates {
		text := words.Money(p.Rate) + "/h until " + output.Time(p.Until) + ", when a price was set"
		sections = append(sections, output.Section{Label: "Earlier rate", Text: text})
	}

	if r.Unused.BrokenMS > 0 {
		sections = append(sections, output.Section{
			Label: "Not charged",
			Text:  words.Millis(r.Unused.BrokenMS) + ": " + r.BrokenReason,
		})
	}

	if r.Unused.StartupMS > 0 {
		text := words.Millis(r.Unused.StartupMS) + " charged before the process started"
		sections = append(sections, output.Section{Label: "Slow start", Text: text})
	}

	if r.Unused.IdleMS > 0 {
		text := words.Millis(r.Unused.IdleMS)
		if r.Rate > 0 {
			text += " (cost " + words.Money(r.IdleCost()) + ")"
		}
		sections = append(sections, output.Section{Label: "GPU idle time", Text: text})
	}
	return sections
}
