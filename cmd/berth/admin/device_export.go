package admin

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/internal/words"
)

// warrantySteps is what NVIDIA's RMA process (docs.nvidia.com/deploy/rma-process) needs besides the history of a card.
const warrantySteps = `Send the report to your GPU or server vendor. For an NVIDIA RMA, also include:
  - The output of nvidia-bug-report.sh, ideally captured right after the fault and before a reboot.
    It contains the kernel log and process names, so review it first.
  - fieldiag.log from NVIDIA Field Diagnostic, which your vendor provides. It determines RMA eligibility.
  - What you've ruled out: power cables, cooling, card seating, and whether the fault follows the card to another slot.`

func cardExportCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "export GPU",
		Short: "Export a GPU's fault history for a warranty claim",
		Long: `Export a fault report to send to your vendor (cluster admins only). GPU can be NODE/INDEX,
a UUID or a serial number.

The report has the serial number, part number, VBIOS and driver version, plus each fault's
Xid, time and slot. It includes node names, but no users, workspaces, runs or operator notes.
With -o csv, each history entry is one row.

` + warrantySteps,
		Example: `  berth admin device export gpu-1/3 > report.txt
  berth admin device export 1324021012345 -o csv`,
		Annotations: map[string]string{cli.OutputsAnnotation: "table json yaml csv"},
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			found, err := findCards(c.Context(), cl, args[0])
			if err != nil {
				return err
			}
			for i := range found {
				reduceForVendor(&found[i])
			}
			switch {
			case a.Format == "csv":
				return writeCardsCSV(a, found)
			case a.IsMachineReadable():
				return a.WriteDocument(found)
			}
			writeWarrantyReport(a, found)
			return nil
		}),
	}
}

// reduceForVendor removes the drains and the notes from a history. Notes name users and quote operators.
func reduceForVendor(c *gpu.Card) {
	c.Entries = slices.DeleteFunc(c.Entries, gpu.CardEntry.IsAboutDrain)
	for i := range c.Entries {
		c.Entries[i].Note = ""
	}
}

func writeWarrantyReport(a *cli.App, cards []gpu.Card) {
	a.PrintLine("GPU fault report, generated %s", words.Time(time.Now()))
	for i := range cards {
		c := &cards[i]
		a.PrintLine("")
		a.WriteSections(append(cardFacts(c), output.Section{Label: "Problem", Text: c.Replace}, cardEntries(c)))
	}
	if cards[0].Vendor == "NVIDIA" {
		for line := range strings.SplitSeq(warrantySteps, "\n") {
			a.PrintNote("%s", line)
		}
	}
}

func writeCardsCSV(a *cli.App, cards []gpu.Card) error {
	w := output.NewCSVWriter(a.Stdout)
	if !a.NoHeaders {
		w.Write([]string{"serial", "uuid", "model", "part_number", "firmware", "at", "kind", "node", "index", "pci_bus_id", "driver_version",
			"reasons", "messages", "ended_at", "returns", "not_counted", "repair"})
	}
	for i := range cards {
		c := &cards[i]
		for j := range c.Entries {
			e, ended := &c.Entries[j], ""
			if !e.EndedAt.IsZero() {
				ended = e.EndedAt.UTC().Format(time.RFC3339)
			}
			reasons := output.Map(e.Findings, func(f gpu.Notice) string { return f.Reason })
			messages := output.Map(e.Findings, func(f gpu.Notice) string { return f.Message })
			w.Write([]string{c.Board.Serial, c.UUID, c.Model, c.Board.PartNumber, c.Board.Firmware, e.At.UTC().Format(time.RFC3339), string(e.Kind),
				e.Place.Host, strconv.Itoa(e.Place.Index), e.Place.PCIBusID, e.Place.DriverVersion,
				strings.Join(reasons, " "), strings.Join(messages, "; "), ended, strconv.Itoa(e.Returns), e.NotCounted, string(e.Repair)})
		}
	}
	w.Flush()
	return w.Error()
}
