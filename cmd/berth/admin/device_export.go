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
const warrantySteps = `Send the report to the seller of the card or the node. For NVIDIA's RMA process, add:
  - the file that nvidia-bug-report.sh writes on the node, best right after the fault and before a reboot.
    It has the kernel log and names of processes: read it before you send it
  - fieldiag.log of NVIDIA's Field Diagnostic, which the seller provides; its result decides about the return
  - what you have ruled out: power cables, cooling, the seat of the card, and whether the fault follows the card to another slot`

func cardExportCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "export GPU",
		Short: "Write the history of a card as a report for the warranty",
		Long: `Writes a report for the vendor of a card: serial number, part number, VBIOS, driver, and
each fault with its Xid, time and slot. The report names nodes, but no users, workspaces or
runs, and has no texts of operators. GPU is NODE/INDEX, a UUID or a serial number. With
-o csv, each entry is a row. Only for cluster admins.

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
	a.PrintLine("GPU fault report of %s", words.Time(time.Now()))
	for i := range cards {
		c := &cards[i]
		a.PrintLine("")
		a.WriteSections(append(cardFacts(c), output.Section{Label: "Complaint", Text: c.Replace}, cardEntries(c)))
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
