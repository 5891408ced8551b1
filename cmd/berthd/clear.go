package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/agent"
	"berth/agent/guard"
	"berth/cluster"
	"berth/daemon/config"
	"berth/internal/message"
	"berth/runtime/containerd"
	"berth/runtime/containerd/cgroup"
	"berth/runtime/network"
)

// clearCommand returns berthd clear, for hosts from which berth is removed, and for demos.
func clearCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clear",
		Short: "Stop all berth containers and remove their mounts and networks",
		Args:  cobra.NoArgs,
		Long: `Stop all containers that belong to this data directory, unmount their volumes, and
remove their networks and firewall rules. This also stops berth-guard and the bundled
containerd. Stop berthd first.

No files or volumes are deleted, and the next time berthd starts, runs restart as they do
after a reboot: instances by default, and jobs if their --restart policy allows it. Exits
with status 1 if anything can't be cleaned up, such as a volume that's still in use.

With --move-files, everything in the data directory is also moved to a subdirectory, so
the machine can join a cluster as a new node. In that subdirectory, volumes/images has the
volumes (mount -o loop FILE DIRECTORY) and volumes/backups has other nodes' backups.`,
		Example: "  berthd clear\n  berthd clear --move-files",
	}
	move := cmd.Flags().Bool("move-files", false, "also move all data aside so the machine can join as a new node")
	return withConfig(cmd, whileStopped(func(cmd *cobra.Command, cfg config.Config) error {
		if err := clearHost(cmd.Context(), cfg, newLog(cfg, cmd.ErrOrStderr())); err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "Removed all containers, mounts and networks for %s\n", cfg.DataDir)
		if !*move {
			return nil
		}
		to, err := moveFiles(cfg.DataDir)
		if err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "Moved all files to %s\nDelete that directory once you no longer need its volumes and backups\n", to)
		return nil
	}))
}

// moveFiles moves the content of the data directory to a new folder there, and returns the folder. The lock and the
// folders with older files stay.
func moveFiles(dir string) (to string, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return "", fmt.Errorf("data directory: %w", err)
	}
	if to, err = cluster.NewOldFilesDir(dir, "clear"); err != nil {
		return "", fmt.Errorf("data directory: %w", err)
	}

	for _, f := range files {
		if f.Name() == lockFile || strings.HasPrefix(f.Name(), cluster.OldFilesPrefix) {
			continue
		}
		if err := os.Rename(filepath.Join(dir, f.Name()), filepath.Join(to, f.Name())); err != nil {
			return "", fmt.Errorf("move data directory contents: %w", err)
		}
	}
	return to, nil
}

// clearHost ends the containers and removes everything else that berth has created on the host,
// except files. After an error it continues, so that as much as possible is removed.
func clearHost(ctx context.Context, c config.Config, log *slog.Logger) error {
	c, err := withOwnRunDir(c)
	if err != nil {
		return err
	}

	errs := []error{clearContainers(ctx, c, log)}
	if errs[0] == nil { // else the guard process stays, to end the remaining containers at their deadlines
		errs = append(errs, guard.Shutdown(ctx, guard.NewClient(guardSocket(c))))
	}

	errs = append(errs, containerd.ClearRunDirs(c.RunDir), os.RemoveAll(assignmentsDir(c)), clearVolumes(ctx, c, log), clearNetworks(ctx, c, log))
	if err := errors.Join(errs...); err != nil {
		return message.Errorf("cleanup is incomplete:\n%w", err).Advise("Fix the errors above and try again")
	}
	return os.RemoveAll(filepath.Join(c.RunDir, dataDirFile))
}

// withOwnRunDir returns the configuration with the run directory that the last berthd of the data directory has used.
func withOwnRunDir(c config.Config) (config.Config, error) {
	recorded := recordedDir(filepath.Join(c.DataDir, runDirFile))
	c.RunDir = cmp.Or(recorded, c.RunDir)
	owner := recordedDir(filepath.Join(c.RunDir, dataDirFile))
	ownerInfo, ownerErr := os.Stat(owner)
	info, err := os.Stat(c.DataDir)
	switch {
	case err != nil:
		return c, fmt.Errorf("data directory: %w", err)
	case ownerErr != nil: // no berthd uses the run directory
	case os.SameFile(ownerInfo, info):
		c.DataDir = owner // processes and the bridge are marked with this spelling of the path
	case recorded == "":
		return c, message.Errorf("berthd has never used data directory %s, and runtime directory %s belongs to another berthd (data directory %s)", c.DataDir, c.RunDir, owner).
			Advise("Use --data-dir to choose the right data directory")
	default: // another berthd has taken over the run directory
		c.RunDir = filepath.Join(c.DataDir, "unused-run-dir") // a placeholder, so that the other berthd's files stay
	}
	return c, nil
}

// unmountTimeout is the time that the kernel gets to release the volumes of the killed containers.
const unmountTimeout = 10 * time.Second

func clearVolumes(ctx context.Context, c config.Config, log *slog.Logger) error {
	volumes, err := openVolumes(c, false /* isThin */, log)
	if err != nil {
		return err
	}
	caches, err := openCaches(c, log)
	if err == nil {
		err = errors.Join(caches.UnmountAll(ctx, unmountTimeout), caches.Close())
	}
	return errors.Join(err, volumes.UnmountAll(ctx, unmountTimeout), volumes.Close())
}

func clearNetworks(ctx context.Context, c config.Config, log *slog.Logger) error {
	networks, err := network.New(c.ContainerNetwork(log))
	if err != nil {
		return err
	}
	return networks.Clear(ctx)
}

// clearContainers ends the containers of this data directory. The "choice" is the record of which containerd berthd has
// used: its own, or one of the host that may have other containers too.
func clearContainers(ctx context.Context, c config.Config, log *slog.Logger) error {
	choice, err := containerd.ReadChoice(c.DataDir)
	if err != nil || choice == nil {
		return err
	}
	if choice.Own {
		return containerd.Clear(ctx, containerd.OwnDir(c.DataDir), choice.CgroupParent)
	}

	clusterID, err := lastClusterID(c)
	if err != nil || clusterID == "" {
		return err
	}

	host, err := openRuntime(ctx, c, log)
	if err != nil {
		return err
	}
	defer func() { _ = host.Close() }()

	list, err := host.List(ctx)
	errs := []error{err}
	for _, container := range list {
		if container.Labels[agent.ClusterLabel] == clusterID { // another data directory may use the same containerd
			errs = append(errs, host.Kill(ctx, container.ID), host.Delete(ctx, container.ID))
		}
	}

	cgroup.Host().RemoveEmpty(choice.CgroupParent)
	return errors.Join(errs...)
}

// lastClusterID returns the last cluster of this host's agent, from the agent's checkpoint;
// empty: none.
func lastClusterID(c config.Config) (string, error) {
	text, err := os.ReadFile(filepath.Join(c.DataDir, "agent.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	var checkpoint struct {
		Cluster string `json:"cluster"`
	}
	if err == nil {
		err = json.Unmarshal(text, &checkpoint)
	}
	return checkpoint.Cluster, err
}
