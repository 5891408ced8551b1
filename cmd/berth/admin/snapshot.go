package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
	"berth/model/snapshotfile"
)

// SnapshotCommand returns the "berth admin cluster snapshot" command group.
func SnapshotCommand(a *cli.App) *cobra.Command {
	return a.Group("snapshot", "Back up and restore the cluster state", nil, nil,
		snapshotSaveCommand(a), snapshotInspectCommand(a), snapshotRestoreCommand(a))
}

func snapshotSaveCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "save [FILE]",
		Short: "Save the cluster state to a file",
		Long: `Save the cluster state (workspaces, instances, runs and costs) to a file that only you can
read. Volume data and images aren't included. Back up secret.key and node-id from a server's
data directory separately.

You need secret.key to decrypt secrets. You need both files for other nodes to reconnect to a
server restored on a new disk.

The default filename is the cluster name plus a timestamp. Use - to write to stdout. An
existing file is replaced only after the new one is complete. It's kept as FILE.~1~, unless an
earlier save replaced it.`,
		Example: `  berth admin cluster snapshot save
  berth admin cluster snapshot save /mnt/backup/berth.snapshot`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			file := ""
			if len(args) > 0 {
				file = args[0]
			}
			if file == "-" {
				return cl.SaveSnapshot(c.Context(), a.Stdout)
			}
			if file == "" {
				cluster, err := cl.Cluster(c.Context())
				if err != nil {
					return err
				}
				file = snapshotFile(cluster.Name, time.Now())
			}

			// SaveFile writes to a temporary file, and replaces the target only if the callback succeeds.
			// Verifying the snapshot inside the callback ensures that a bad one never replaces a good one.
			var head model.SnapshotHeader
			err := a.SaveFile(file, func(w io.Writer) (err error) {
				if err := cl.SaveSnapshot(c.Context(), w); err != nil {
					return err
				}
				head, err = verifyWritten(w)
				return err
			})
			if err != nil {
				return err
			}
			return printSaved(a, file, &head)
		}),
	}
}

// snapshotFile returns the default file name for a snapshot. The cluster's name comes from the server and isn't
// trusted, so Slugify strips path characters such as slashes and dots from it.
func snapshotFile(cluster string, at time.Time) string {
	return cmp.Or(model.Slugify(cluster), "cluster") + "-" + at.UTC().Format("20060102T150405Z") + ".snapshot"
}

// verifyWritten reads back the snapshot that was just written to w, which must be a file, and verifies its checksums.
// This catches corruption now, rather than during a restore.
func verifyWritten(w io.Writer) (head model.SnapshotHeader, err error) {
	f, ok := w.(*os.File)
	if !ok {
		return head, errors.New("can't verify snapshot: output isn't a file")
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return head, fmt.Errorf("rewind %s: %w", f.Name(), err)
	}
	return snapshotfile.Verify(f)
}

func printSaved(a *cli.App, file string, head *model.SnapshotHeader) error {
	err := a.PrintResult(head, file, "saved %s (cluster %s, index %d): %s",
		file, head.Name, head.Index, contentsText(&head.Contents))
	if err != nil {
		return err
	}
	if !a.IsForPeople() {
		return nil
	}

	if len(head.Keys) > 0 {
		a.PrintLine("Back up secret.key too: decrypting the snapshot's secrets requires key %s",
			strings.Join(head.Keys, ", "))
	}
	if head.Contents.Nodes > 1 {
		a.PrintLine("Keep the server's node-id and secret.key: other nodes won't reconnect to a server restored without them")
	}
	return nil
}

func contentsText(c *model.StateCounts) string {
	parts := []string{
		words.Count(c.Workspaces, "workspace"),
		words.Count(c.Instances, "instance"),
		words.Count(c.LiveRuns, "unfinished run"),
		words.Count(c.Nodes, "node"),
		words.Count(c.Volumes, "volume"),
		words.Money(c.SpentMicroUSD) + " spent",
	}
	return strings.Join(parts, ", ")
}

func snapshotInspectCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "inspect FILE",
		Short: "Verify a snapshot and show its contents",
		Long: `Verify a snapshot's checksums and summarize its contents. This works without berthd.
The exit code is 1 if the file is corrupt.`,
		Example: `  berth admin cluster snapshot inspect /var/lib/berth/snapshots/berth-20260131T000000Z.snapshot`,
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := openSnapshot(a.Env, args[0])
			if err != nil {
				return err
			}
			defer f.Close()

			head, err := snapshotfile.Verify(f)
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			return output.PrintObject(a.Printer, &head, head.Name, snapshotDetail)
		},
	}
}

func openSnapshot(env local.Env, file string) (*os.File, error) {
	f, err := os.Open(env.Path(file))
	if err != nil {
		return nil, fmt.Errorf("read snapshot: %w", err)
	}

	// This check only improves the error message, so it doesn't matter if Stat fails.
	if info, err := f.Stat(); err == nil && info.IsDir() {
		f.Close()
		return nil, fmt.Errorf("%s is a directory, not a snapshot file", file)
	}
	return f, nil
}

func snapshotDetail(h *model.SnapshotHeader) []output.Section {
	keys := "none (no secrets)"
	if len(h.Keys) > 0 {
		keys = strings.Join(h.Keys, ", ") + " in secret.key"
	}

	return []output.Section{
		{Label: "Integrity", Text: "ok (checksums match)"},
		{Label: "Cluster", Text: fmt.Sprintf("%s (%s)", h.Name, h.Cluster)},
		{Label: "Taken", Text: output.Time(h.TakenAt)},
		{Label: "Index", Text: fmt.Sprintf("%d (term %d, incarnation %d)", h.Index, h.Term, h.Incarnation)},
		{Label: "Required key", Text: keys},
		{Label: "Size", Text: words.Bytes(h.Bytes)},
		{Label: "Workspaces", Text: fmt.Sprint(h.Contents.Workspaces)},
		{Label: "Instances", Text: fmt.Sprint(h.Contents.Instances)},
		{Label: "Unfinished runs", Text: fmt.Sprint(h.Contents.LiveRuns)},
		{Label: "Nodes", Text: fmt.Sprint(h.Contents.Nodes)},
		{Label: "Volumes", Text: fmt.Sprint(h.Contents.Volumes)},
		{Label: "Total spent", Text: words.Money(h.Contents.SpentMicroUSD)},
	}
}
