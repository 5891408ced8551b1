package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/words"
	"berth/model"
)

// A card (gpu.Card) is the history of one physical GPU in all hosts. Unlike a device, a card stays known after the GPU has
// left its host.

func cardListCommand(a *cli.App) *cobra.Command {
	return cli.ListCommand(a, cobra.Command{
		Use:   "cards",
		Short: "List physical cards with serial numbers and fault counts",
		Long: `List every card the cluster has seen, including removed ones (cluster admins only).
FAULTS is the card's total fault count. RECENT covers the last 30 days.`,
		Example: `  berth admin device cards`,
	}, cardsByPlace, cardView)
}

func cardsByPlace(ctx context.Context, cl *client.Client) ([]gpu.Card, error) {
	all, err := cli.ListAll(ctx, cl.Cards, client.ListOptions{})
	slices.SortStableFunc(all, func(a, b gpu.Card) int {
		return cmp.Or(cmp.Compare(a.Place.Host, b.Place.Host), cmp.Compare(a.Place.Index, b.Place.Index), a.LeftAt.Compare(b.LeftAt))
	})
	return all, err
}

func cardView(*cli.NameResolver) output.View[gpu.Card] {
	return output.View[gpu.Card]{
		Name: func(c *gpu.Card) string { return c.UUID },
		Columns: []output.Column[gpu.Card]{
			{Title: "CARD", Cell: func(c *gpu.Card) string { return cmp.Or(c.Board.Serial, c.UUID) }},
			{Title: "UUID", Wide: true, Cell: func(c *gpu.Card) string { return c.UUID }},
			{Title: "MODEL", Cell: func(c *gpu.Card) string { return c.Model }},
			{Title: "PART", Wide: true, Cell: func(c *gpu.Card) string { return c.Board.PartNumber }},
			{Title: "VBIOS", Wide: true, Cell: func(c *gpu.Card) string { return c.Board.Firmware }},
			{Title: "LOCATION", Cell: cardPlace},
			{Title: "FAULTS", Cell: func(c *gpu.Card) string { return strconv.Itoa(c.Faults) }},
			{Title: "RECENT", Cell: func(c *gpu.Card) string { return strconv.Itoa(c.RecentFaults) }},
			{Title: "REPLACE", Cell: func(c *gpu.Card) string { return c.Replace }},
		},
	}
}

func cardPlace(c *gpu.Card) string {
	if c.LeftAt.IsZero() {
		return slotName(&c.Place)
	}
	return "removed from " + slotName(&c.Place) + " " + output.Ago(c.LeftAt)
}

func slotName(p *gpu.CardPlace) string { return p.Host + "/" + strconv.Itoa(p.Index) }

// findCards returns the one GPU with a name or UUID, or else the GPUs of the board with a serial number. Names come
// first, because a worker can report the name of another host's GPU as a serial number, and its card must not be shown
// in place of that GPU.
func findCards(ctx context.Context, cl *client.Client, ref string) ([]gpu.Card, error) {
	if ref == "" {
		return nil, cli.Usagef("GPU name can't be empty").Advise("Use NODE/INDEX, a UUID or a serial number")
	}
	card, getErr := cl.Cards.Get(ctx, ref)
	if getErr == nil {
		return []gpu.Card{*card}, nil
	}
	if model.CodeOf(getErr) != model.CodeNotFound {
		return nil, getErr
	}
	found, err := cli.ListAll(ctx, cl.Cards, client.ListOptions{Serial: ref})
	if err == nil && len(found) == 0 {
		err = getErr
	}
	return found, err
}

func cardHistoryCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "history GPU",
		Short: "Show a card's fault and repair history",
		Long: `Show a card's faults and repairs on every node it's been in (cluster admins only).
GPU can be NODE/INDEX, a UUID or a serial number. Removed cards keep their history.

A serial number matches every GPU on the board, so -o json prints a list.

A fault that recurs within an hour counts once, unless there was a repair, clear or reboot
in between. Replace a card after 3 faults in 30 days.`,
		Example: `  berth admin device history gpu-1/3
  berth admin device history 1324021012345`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			found, err := findCards(c.Context(), cl, args[0])
			if err != nil {
				return err
			}
			if !a.IsForPeople() {
				return output.PrintList(a.Printer, cardView(nil), found)
			}
			for i := range found {
				if i > 0 {
					a.PrintLine("")
				}
				warning := output.Section{Label: "Warning", Rows: noticeRows(found[i].Notices())}
				a.WriteSections(append(cardFacts(&found[i]), warning, cardEntries(&found[i])))
			}
			return nil
		}),
	}
}

func cardFacts(c *gpu.Card) []output.Section {
	name := c.Model
	if c.Simulated {
		name += " (SIMULATED)"
	}
	return []output.Section{
		{Label: "Model", Text: name},
		{Label: "Serial number", Text: cmp.Or(c.Board.Serial, "unknown (check the label on the card)")},
		{Label: "Part number", Text: c.Board.PartNumber},
		{Label: "VBIOS", Text: c.Board.Firmware},
		{Label: "UUID", Text: c.UUID},
		{Label: "Location", Text: cardPlace(c)},
		{Label: "PCI", Text: c.Place.PCIBusID},
		{Label: "Driver", Text: c.Place.DriverVersion},
		{Label: "Faults", Text: fmt.Sprintf("%d total, %d in the last %d days", c.Faults, c.RecentFaults, gpu.FaultWindowDays)},
	}
}

// cardEntries returns a row for each entry of a history, and more rows for the details of a fault.
func cardEntries(c *gpu.Card) output.Section {
	var rows [][]string
	for i := range c.Entries {
		e := &c.Entries[i]
		head := []string{output.InLocalTime(words.Time(e.At)), slotName(&e.Place), words.Reason(string(e.Kind))}
		for _, line := range entryLines(e) {
			rows = append(rows, append(head, output.InLocalTime(line)))
			head = []string{" ", " ", " "} // blanks, because an empty cell is shown as a dash
		}
	}
	return output.Section{Label: "History", Rows: rows, IsVerbatim: true}
}

func entryLines(e *gpu.CardEntry) []string {
	where := fmt.Sprintf("PCI %s, driver %s", cmp.Or(e.Place.PCIBusID, "unknown"), cmp.Or(e.Place.DriverVersion, "unknown"))
	switch {
	case e.Kind == gpu.CardInstalled:
		return []string{where}
	case e.Kind != gpu.CardFault:
		return []string{cmp.Or(e.Note, string(e.Repair))}
	}
	course := "no recovery recorded"
	if !e.EndedAt.IsZero() {
		course = "resolved " + words.Time(e.EndedAt)
	}
	if e.Returns > 0 {
		course = "recurred " + words.Count(e.Returns, "time") + ", " + course
	}
	lines := append(output.Map(e.Findings, gpu.Notice.Brief), course+" ("+where+")")
	if e.NotCounted != "" {
		lines = append(lines, "not counted: "+e.NotCounted)
	}
	return lines
}
