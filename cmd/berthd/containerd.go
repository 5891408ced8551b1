package main

import (
	"context"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/spf13/cobra"

	"berth/daemon/config"
	"berth/internal/message"
	"berth/runtime/containerd"
	"berth/runtime/network"
)

// openRuntime returns the container runtime, which is backed by either the bundled containerd or the host's.
// The caller must close it.
func openRuntime(ctx context.Context, c config.Config, log *slog.Logger) (*containerd.HostRuntime, error) {
	helper, err := findHelper()
	if err != nil {
		return nil, err
	}

	ids, err := containerd.ParseIDRange(c.Isolation.IDRange)
	if err != nil {
		return nil, err
	}

	cfg := imageConfig(c)
	cfg.Address = c.Containerd.Address
	cfg.CgroupParent = c.Containerd.CgroupParent
	cfg.Namespace = c.Containerd.Namespace
	cfg.Helper = helper
	cfg.HostDirs = []string{c.DataDir}
	cfg.RunDir = c.RunDir
	cfg.Client, _ = findProgram("berth") // if the CLI is missing, only the containers that need it fail
	cfg.UserNamespaces = containerd.UserNamespaces(c.Isolation.UserNamespace)
	cfg.IDs = ids
	cfg.AllowInsecure = c.Containerd.AllowInsecure
	cfg.Log = log
	return containerd.OpenHost(ctx, c.DataDir, cfg)
}

// imageConfig returns a runtime configuration with only the image settings filled in.
func imageConfig(c config.Config) containerd.Config {
	policy, _ := network.ParsePolicy(c.ContainerNetwork(nil)) // prepareConfig reports the error
	return containerd.Config{
		MaxImport:         c.Images.MaxGiB << 30,
		MaxWorkspaceBytes: c.Images.WorkspaceGiB << 30,
		MaxMemberBytes:    c.Images.MemberGiB << 30,
		Registries:        c.RegistryAccess(),
		Allowed:           c.Images.AllowedRegistries,
		Denied:            policy.DenyList(),
	}
}

func findHelper() (string, error) { return findProgram("berth-helper") }

// findProgram returns the path of the named program. It looks next to berthd first, then in PATH.
func findProgram(name string) (string, error) {
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), name)
		if _, err := os.Stat(beside); err == nil {
			return beside, nil
		}
	}

	path, err := exec.LookPath(name)
	if err != nil {
		return "", message.Errorf("%s not found next to berthd or in PATH", name).
			Advise("Install it in the same directory as berthd")
	}
	return filepath.Abs(path)
}

// containerdCommand returns the "berthd containerd" command. It manages the bundled containerd, which berthd starts
// but which keeps running after berthd exits.
func containerdCommand() *cobra.Command {
	cmd := groupCommand("containerd", "Manage the bundled containerd")
	stop := &cobra.Command{
		Use:   "stop",
		Short: "Stop the bundled containerd (containers keep running)",
		Args:  cobra.NoArgs,
	}

	withConfig(stop, whileStopped(func(cmd *cobra.Command, cfg config.Config) error {
		choice, err := containerd.ReadChoice(cfg.DataDir)
		if err != nil {
			return err
		}
		if choice == nil {
			cmd.Printf("Nothing to stop: berthd has never used %s\n", cfg.DataDir)
			return nil
		}
		if !choice.Own {
			cmd.Printf("Nothing to stop: %s uses an external containerd at %s\n", cfg.DataDir, choice.Address)
			return nil
		}
		return containerd.Stop(cmd.Context(), containerd.OwnDir(cfg.DataDir))
	}))

	cmd.AddCommand(stop)
	return cmd
}
