package main

import (
	"context"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/daemon/config"
	"berth/internal/message"
	"berth/model"
)

// saveKeyCommand returns the "berthd save-key" command, which copies the cluster's secret.key. It reads that file from
// disk, because the API must never hand it out, whatever the caller's permissions.
func saveKeyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "save-key FILE",
		Short: "Save the key needed to restore backups",
		Args:  cobra.ExactArgs(1),
		Long: `Copy the cluster's secret.key to a new file (- for stdout) and clear the warning in
berth status. Run this as root on a server while berthd is running.

Store the key outside the cluster and its bucket, e.g. in a password manager. It
decrypts all backups and secrets. It never changes, so you only need to save it once.`,
		Example: "  berthd save-key /mnt/usb/secret.key\n  (umask 077; ssh root@gpu-1 berthd save-key - >secret.key)",
	}

	return withConfig(cmd, func(cmd *cobra.Command, c config.Config) error {
		key, err := os.ReadFile(filepath.Join(c.DataDir, "secret.key"))
		if err != nil {
			return message.Errorf("%w", err).Advise("Run this command as root on a server")
		}
		if err := writeKey(cmd, c, key); err != nil {
			return err
		}

		if err := markKeySaved(cmd.Context(), c); err != nil {
			return message.Errorf("saved the key, but couldn't notify the cluster: %w", withoutCode(err)).
				Advise("To clear the warning: `berth admin cluster set --key-saved`")
		}

		cmd.PrintErrln("Key saved. Store it outside the cluster and its bucket")
		return nil
	})
}

// markKeySaved tells the cluster that its key has been saved, which clears the warning in "berth status".
func markKeySaved(ctx context.Context, c config.Config) error {
	api, err := client.New(client.Options{Socket: c.Socket})
	if err != nil {
		return err
	}
	_, err = api.UpdateCluster(ctx, model.UpdateClusterRequest{IsKeySaved: new(true)}, 0 /* ifIndex: unconditional */)
	return err
}

// writeKey writes key to the new file named by cmd's argument, or to standard output if that is "-".
func writeKey(cmd *cobra.Command, c config.Config, key []byte) error {
	if cmd.Flags().Arg(0) == "-" {
		_, err := cmd.OutOrStdout().Write(key)
		return err
	}

	path, err := filepath.Abs(cmd.Flags().Arg(0))
	if err != nil {
		return err
	}
	if relative, err := filepath.Rel(c.DataDir, path); err == nil && filepath.IsLocal(relative) {
		return message.Errorf("%s is inside the data directory, so it would be lost along with the original key", path).
			Advise("Choose a path outside %s", c.DataDir)
	}

	return writeNewFile(path, func(f *os.File) error {
		_, err := f.Write(key)
		return err
	})
}
