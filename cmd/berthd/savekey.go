package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/internal/config"
	"berth/model"
)

// saveKeyCommand returns berthd save-key. It reads the key from the disk, because no API key may be enough to get it.
func saveKeyCommand() *cobra.Command {
	return withConfig(&cobra.Command{
		Use: "save-key FILE", Short: "Save the key without which no backup can be read", Args: cobra.ExactArgs(1),
		Long: `Copies the cluster's secret.key to a new file, or with - to standard output, and ends the
warning of berth status. Run it as root on a server while berthd runs.

Keep the key outside of the cluster and its bucket, for example in a password manager. It
opens all backups and secrets. It never changes, so you save it once.`,
		Example: "  berthd save-key /mnt/usb/secret.key\n  ssh root@gpu-1 berthd save-key - >secret.key",
	}, func(cmd *cobra.Command, c config.Config) error {
		key, err := os.ReadFile(filepath.Join(c.DataDir, "secret.key"))
		if err != nil {
			return fmt.Errorf("%w\nOnly root on a server can read the key", err)
		}
		if err := writeKey(cmd, c, key); err != nil {
			return err
		}
		api, err := client.New(client.Options{Socket: c.Socket})
		if err == nil {
			_, err = api.UpdateCluster(cmd.Context(), model.UpdateClusterRequest{IsKeySaved: new(true)}, 0)
		}
		if err != nil {
			return fmt.Errorf("saved the key, but can't tell the cluster: %w\nTo end the warning: berth admin cluster set --key-saved", withoutCode(err))
		}
		cmd.PrintErrln("Saved the key. Keep it outside of the cluster and its bucket.")
		return nil
	})
}

func writeKey(cmd *cobra.Command, c config.Config, key []byte) error {
	if cmd.Flags().Arg(0) == "-" {
		_, err := cmd.OutOrStdout().Write(key)
		return err
	}
	path, err := filepath.Abs(cmd.Flags().Arg(0))
	if err != nil {
		return err
	}
	if rest, err := filepath.Rel(c.DataDir, path); err == nil && filepath.IsLocal(rest) {
		return fmt.Errorf("%s would be lost with the key: choose a place outside of %s", path, c.DataDir)
	}
	return writeNewFile(path, func(f *os.File) error { _, err := f.Write(key); return err })
}
