package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"berth/backupstore"
	"berth/cluster/keyring"
	"berth/cluster/recovery"
	"berth/daemon/config"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// storeHelp explains the STORE argument of "berthd backups" and "berthd restore".
const storeHelp = `STORE is a bucket URL, a backup directory, or the volumes/backups directory in a node's
data directory. For a bucket, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.`

// backupsCommand returns the "berthd backups" command, which reads a backup store without a running cluster.
func backupsCommand() *cobra.Command {
	cmd := groupCommand("backups", "Read backups and snapshots without a running cluster")
	cmd.Long = `Read volume, log and results backups and cluster snapshots without a running cluster.
You only need the cluster's secret.key and a STORE. These commands never modify the STORE.

` + storeHelp
	defaultKeyFile := filepath.Join(config.Default().DataDir, "secret.key")
	cmd.PersistentFlags().String("key-file", defaultKeyFile, "path to the cluster's secret.key")

	snapshot := &cobra.Command{
		Use:     "snapshot STORE FILE",
		Short:   "Save the latest cluster snapshot to a new file",
		Args:    cobra.ExactArgs(2),
		Example: "  berthd backups snapshot https://s3.example.com/lab lab.snapshot",
		RunE:    withStore(storeReader.extractSnapshot),
	}
	snapshot.Flags().String("snapshot", "", "snapshot `ID` (default: the latest)")

	list := &cobra.Command{
		Use:     "ls STORE",
		Short:   "List backups and snapshots",
		Args:    cobra.ExactArgs(1),
		Example: "  berthd backups ls https://s3.example.com/lab --key-file secret.key",
		RunE:    withStore(storeReader.listContent),
	}
	extract := &cobra.Command{
		Use:     "extract STORE BACKUP FILE",
		Short:   "Extract a backup to a new file (ext4 image, log or results tarball)",
		Args:    cobra.ExactArgs(3),
		Example: "  berthd backups extract https://s3.example.com/lab 019b6f1e-52c0-8d41-a3f7-0c9e4b7d2a65 nb.img",
		RunE:    withStore(storeReader.extractBackup),
	}

	cmd.AddCommand(snapshot, list, extract)
	return cmd
}

// storeReader holds the open store and keys that the "berthd backups" subcommands work with.
type storeReader struct {
	cmd      *cobra.Command
	location string // the STORE argument
	keyFile  string
	store    recovery.Source
	keys     backupstore.Keys
}

// withStore returns a cobra RunE function that opens the keys and the store, then calls run with the arguments
// that follow STORE.
func withStore(run func(storeReader, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) (err error) {
		r := storeReader{cmd: cmd, location: args[0], keyFile: cmd.Flag("key-file").Value.String()}

		// Check that the file exists, because keyring.Open would create a new key.
		if _, err := os.Stat(r.keyFile); err != nil {
			return message.Errorf("can't read the key: %w", err).
				Advise("Use --key-file to point to the cluster's secret.key")
		}
		if r.keys, err = keyring.Open(r.keyFile); err != nil {
			return err
		}
		if r.store, err = recovery.OpenSource(r.location); err != nil {
			return withoutCode(err)
		}

		return withoutCode(run(r, args[1:]))
	}
}

// withoutCode strips the API error code from err, leaving the human-readable message. err may be nil.
func withoutCode(err error) error {
	if withCode, ok := errors.AsType[*model.Error](err); ok {
		return &message.Error{Text: withCode.Text}
	}
	return err
}

// checkFound checks the result of a search of the store. It returns an error if no item was readable, and prints a
// warning if only some were. what names the kind of item, in the plural, and readable is the number of readable items.
func (r storeReader) checkFound(what string, readable int, unreadable []error) error {
	switch {
	case readable+len(unreadable) == 0:
		return fmt.Errorf("no %s found in %s", what, r.location)
	case readable == 0:
		return fmt.Errorf("can't decrypt any %s in %s: they're corrupt, or %s belongs to another cluster (%v)",
			what, r.location, r.keyFile, unreadable[0])
	case len(unreadable) > 0:
		r.cmd.PrintErrf("warning: skipped %d of the %s (%v)\n", len(unreadable), what, unreadable[0])
	}
	return nil
}

// listContent implements "berthd backups ls". It lists volume backups, outputs (the logs and results of jobs) and
// cluster snapshots.
func (r storeReader) listContent([]string) error {
	backups, err := backupstore.FindBackups(r.cmd.Context(), r.store, r.keys)
	if err != nil {
		return err
	}

	outputs, err := backupstore.FindOutputs(r.cmd.Context(), r.store, r.keys)
	if err != nil {
		return err
	}

	snapshots, err := backupstore.FindSnapshots(r.cmd.Context(), r.store, r.keys)
	if err != nil {
		return err
	}

	readable := len(backups.Items) + len(outputs.Items) + len(snapshots.Items)
	unreadable := slices.Concat(backups.Unreadable, outputs.Unreadable, snapshots.Unreadable)
	if err := r.checkFound("backups or snapshots", readable, unreadable); err != nil {
		return err
	}

	table := tabwriter.NewWriter(r.cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "BACKUP\tTIME\tWORKSPACE\tINSTANCE\tOWNER\tDATA")
	for _, b := range backups.Items {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n",
			b.ID, words.Time(b.CreatedAt), b.Workspace, b.Instance, words.Sanitize(b.Owner), words.Size(b.DataMiB))
	}
	for _, o := range outputs.Items {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s of %s\n",
			o.ID, words.Time(o.CreatedAt), o.Workspace, words.Sanitize(o.Name), words.Sanitize(o.Owner),
			words.Bytes(o.Bytes), o.Kind)
	}

	if len(snapshots.Items) > 0 {
		fmt.Fprint(table, "\n", formatSnapshots(snapshots.Items))
	}
	return table.Flush()
}

// formatSnapshots returns a table with one row per snapshot.
func formatSnapshots(snapshots []backupstore.Snapshot) string {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SNAPSHOT\tTIME\tCLUSTER\tINSTANCES\tVOLUMES")
	for _, s := range snapshots {
		h := s.Header
		fmt.Fprintf(table, "%s\t%s\t%s (%s)\t%d\t%d\n",
			s.ID, words.ExactTime(h.TakenAt), h.Name, h.Cluster, h.Contents.Instances, h.Contents.Volumes)
	}
	_ = table.Flush() // a Builder never fails
	return text.String()
}

// extractBackup implements "berthd backups extract". args holds the backup's ID and the path of the file to create.
func (r storeReader) extractBackup(args []string) error {
	id := args[0]
	path := args[1]

	// The ID names either an output (a job's log or results) or a volume backup. Look for an output first.
	output, err := backupstore.OpenOutputs(r.store, r.keys).Find(r.cmd.Context(), id)
	if err != nil {
		return err
	}
	if output != nil {
		return r.extractOutput(output, path)
	}

	found, err := backupstore.FindBackups(r.cmd.Context(), r.store, r.keys)
	if err != nil {
		return err
	}
	if err := r.checkFound("backups", len(found.Items), found.Unreadable); err != nil {
		return err
	}

	i := slices.IndexFunc(found.Items, func(b backupstore.StoredBackup) bool { return b.ID == id })
	if i < 0 {
		return message.Errorf("backup %q not found or unreadable", id).
			Advise("To list backups: berthd backups ls %s", r.location)
	}
	backup := found.Items[i]

	err = writeNewFile(path, func(f *os.File) error {
		return backupstore.OpenVolume(r.store, r.keys, backup.Volume).Extract(r.cmd.Context(), backup.Ref, f)
	})
	if err != nil {
		return err
	}

	r.cmd.Printf("Wrote %s: ext4 image of instance %s's volume, backed up %s\n",
		path, backup.Instance, words.Time(backup.CreatedAt))
	return nil
}

// extractOutput writes a job's log or results to a new file at path.
func (r storeReader) extractOutput(output *backupstore.Output, path string) error {
	err := writeNewFile(path, func(f *os.File) error { return output.Load(r.cmd.Context(), f) })
	if err != nil {
		return err
	}

	r.cmd.Printf("Wrote %s: %s of job %s, backed up %s\n",
		path, output.Kind, words.Sanitize(output.Name), words.Time(output.CreatedAt))
	return nil
}

// extractSnapshot implements "berthd backups snapshot". args holds the path of the file to create.
func (r storeReader) extractSnapshot(args []string) error {
	path := args[0]
	id := r.cmd.Flag("snapshot").Value.String()
	snapshot, err := r.store.ChooseSnapshot(r.cmd.Context(), r.keys, id)
	if err != nil {
		return err
	}

	err = writeNewFile(path, func(f *os.File) error {
		return backupstore.OpenSnapshots(r.store, r.keys).Load(r.cmd.Context(), snapshot, f)
	})
	if err != nil {
		return err
	}

	r.cmd.Printf(
		"Wrote %s: snapshot of cluster %s, taken %s\nTo restore it: berth admin cluster snapshot restore %[1]s\n",
		path, snapshot.Header.Name, words.ExactTime(snapshot.Header.TakenAt))
	return nil
}

// writeNewFile creates a file at path and fills it by calling write. It fails rather than overwrite an existing file.
// After any other error it removes the new file, so that a partial file can't be mistaken for a complete one.
func writeNewFile(path string, write func(*os.File) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	writeErr := write(f)
	if err := errors.Join(writeErr, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
