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
	"berth/cmd/berth/output"
	"berth/internal/durablefile"
	"berth/internal/snapshotfile"
	"berth/internal/words"
	"berth/model"
)

func SnapshotCommand(a *cli.App) *cobra.Command {
	return a.Group("snapshot", "Save and restore the cluster's state", nil, nil, snapshotSaveCommand(a), snapshotInspectCommand(a), snapshotRestoreCommand(a))
}

func snapshotSaveCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "save [FILE]",
		Short: "Save the cluster's state to a file",
		Long: `Saves the whole state of the cluster to a file that only you can read: workspaces,
instances, runs, costs. The data of volumes and images aren't included. Also keep
copies of secret.key and node-id from the data directory of a server, in another place:
without the first, secrets can't be decrypted, and without both, the other nodes of the
cluster don't connect to a server that was restored on a new disk.

The default file name has the cluster's name and the time. An existing file is
replaced when the new one is complete. The file - is standard output.`,
		Example: `  berth admin cluster snapshot save
  berth admin cluster snapshot save /mnt/backup/berth.snapshot`,
		RunE: a.WithClient(func(c *cobra.Command, cl *client.Client, args []string) error {
			save := func(w io.Writer) error { return cl.SaveSnapshot(c.Context(), w) }
			file := strings.Join(args, "")
			if file == "-" {
				return save(a.Stdout)
			}
			if file == "" {
				cluster, err := cl.Cluster(c.Context())
				if err != nil {
					return err
				}
				file = snapshotFile(cluster.Name, time.Now())
			}
			var head model.SnapshotHeader
			err := durablefile.WriteFrom(file, func(w io.Writer) (err error) {
				if err = save(w); err == nil {
					head, err = verifyWritten(w)
				}
				return err
			})
			if err != nil {
				return err
			}
			return printSaved(a, file, &head)
		}),
	}
}

// snapshotFile returns the default name of a snapshot's file. The cluster's name comes from the server and isn't
// trusted: Slugify removes path characters such as / and dots.
func snapshotFile(cluster string, at time.Time) string {
	return cmp.Or(model.Slugify(cluster), "cluster") + "-" + at.UTC().Format("20060102T150405Z") + ".snapshot"
}

// verifyWritten reads the new snapshot back and verifies its checksums, so that damage is found before a restore.
func verifyWritten(w io.Writer) (head model.SnapshotHeader, err error) {
	f, ok := w.(*os.File)
	if !ok {
		return head, errors.New("the file can't be read again")
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return head, fmt.Errorf("read %s again: %w", f.Name(), err)
	}
	return snapshotfile.Verify(f)
}

func printSaved(a *cli.App, file string, head *model.SnapshotHeader) error {
	err := a.PrintResult(head, file, "%s: cluster %s at index %d, %s", file, head.Name, head.Index, contentsText(&head.Contents))
	if a.IsForPeople() && len(head.Keys) > 0 {
		a.PrintLine("to decrypt its secrets, key %s is required: also keep a copy of secret.key", strings.Join(head.Keys, ", "))
	}
	if a.IsForPeople() && head.Contents.Nodes > 1 {
		a.PrintLine("after a restore on a new disk, other nodes only connect to a server with its old secret.key and node-id: " +
			"also keep copies of these files of its data directory")
	}
	return err
}

func contentsText(c *model.StateCounts) string {
	return strings.Join([]string{words.Count(c.Workspaces, "workspace"), words.Count(c.Instances, "instance"), words.Count(c.LiveRuns, "live run"),
		words.Count(c.Nodes, "node"), words.Count(c.Volumes, "volume"), words.Money(c.SpentMicroUSD) + " spent"}, ", ")
}

func snapshotInspectCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "inspect FILE",
		Short: "Verify a snapshot and show its contents",
		Long: `Verifies the checksums of a snapshot and shows its contents. This works without a
daemon. The exit code is 1 if the file is damaged.`,
		Example: `  berth admin cluster snapshot inspect /var/lib/berth/snapshots/berth-20260131T000000Z.snapshot`,
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := openSnapshot(args[0])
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

func openSnapshot(file string) (*os.File, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("read the snapshot: %w", err)
	}
	if info, err := f.Stat(); err == nil && info.IsDir() {
		f.Close()
		return nil, fmt.Errorf("%s is a directory: name a snapshot file", file)
	}
	return f, nil
}

func snapshotDetail(h *model.SnapshotHeader) []output.Section {
	keys := "none: there are no secrets"
	if len(h.Keys) > 0 {
		keys = strings.Join(h.Keys, ", ") + " in secret.key"
	}
	return []output.Section{
		{Label: "File", Text: "complete, checksums are valid"},
		{Label: "Cluster", Text: fmt.Sprintf("%s (%s)", h.Name, h.Cluster)},
		{Label: "Taken", Text: output.Time(h.TakenAt)},
		{Label: "Index", Text: fmt.Sprintf("%d, term %d, incarnation %d", h.Index, h.Term, h.Incarnation)},
		{Label: "Required key", Text: keys},
		{Label: "Size", Text: words.Bytes(h.Bytes)},
		{Label: "Workspaces", Text: fmt.Sprint(h.Contents.Workspaces)},
		{Label: "Instances", Text: fmt.Sprint(h.Contents.Instances)},
		{Label: "Live runs", Text: fmt.Sprint(h.Contents.LiveRuns)},
		{Label: "Nodes", Text: fmt.Sprint(h.Contents.Nodes)},
		{Label: "Volumes", Text: fmt.Sprint(h.Contents.Volumes)},
		{Label: "Total spent", Text: words.Money(h.Contents.SpentMicroUSD)},
	}
}
