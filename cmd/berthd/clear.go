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
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"berth/agent"
	"berth/agent/guard"
	"berth/cluster"
	"berth/daemon/config"
	"berth/daemon/datadir"
	"berth/internal/message"
	"berth/runtime"
	"berth/runtime/containerd"
	"berth/runtime/containerd/cgroup"
	"berth/runtime/network"
)

// clearCommand returns the "berthd clear" command, which is for uninstalling berth and for cleaning up after demos.
func clearCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "clear",
		Short: "Stop all berth containers and remove their mounts and networks",
		Args:  cobra.NoArgs,
		Long: `Stop all containers that belong to this data directory, unmount their volumes, and
remove their networks and firewall rules. This also stops berth-guard and the bundled
containerd. Stop berthd first. As in a reboot, each run gets its --stop-grace to save its
work, up to max_shutdown_grace. To kill runs immediately, pass --max-shutdown-grace 0.

No files or volumes are deleted, and the next time berthd starts, runs restart as they do
after a reboot: instances by default, and jobs if their --restart policy allows it. Exits
with status 1 if anything can't be cleaned up, such as a volume that's still in use.

With --move-files, everything in the data directory is also moved to a subdirectory, so
the machine can join a cluster as a new node. In that subdirectory, volumes/images has the
volumes (mount -o loop FILE DIRECTORY) and volumes/backups has other nodes' backups.`,
		Example: "  berthd clear\n  berthd clear --move-files",
	}
	moveAside := cmd.Flags().Bool("move-files", false, "also move all data aside so the machine can join as a new node")

	return withConfig(cmd, whileStopped(func(cmd *cobra.Command, cfg config.Config) error {
		if err := clearHostAfterMove(cmd.Context(), cfg, newLog(cfg, cmd.ErrOrStderr())); err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(), "Removed all containers, mounts and networks for %s\n", cfg.DataDir)

		if !*moveAside {
			return nil
		}

		movedTo, err := moveFiles(cfg.DataDir)
		if err != nil {
			return err
		}
		fmt.Fprintf(cmd.OutOrStdout(),
			"Moved all files to %s\nDelete that directory once you no longer need its volumes and backups\n", movedTo)
		return nil
	}))
}

// moveFiles moves the contents of the data directory into a new subdirectory and returns its path. Nothing is deleted,
// because users may still need the volumes and backups. Previously moved files stay where they are, and so do the lock
// and the stamp, which identifies the data directory itself.
func moveFiles(dir string) (to string, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return "", fmt.Errorf("data directory: %w", err)
	}
	if to, err = cluster.NewOldFilesDir(dir, "clear"); err != nil {
		return "", fmt.Errorf("data directory: %w", err)
	}

	for _, f := range files {
		if f.Name() == lockFile || f.Name() == datadir.StampFile || strings.HasPrefix(f.Name(), cluster.OldFilesPrefix) {
			continue
		}
		if err := os.Rename(filepath.Join(dir, f.Name()), filepath.Join(to, f.Name())); err != nil {
			return "", fmt.Errorf("move data directory contents: %w", err)
		}
	}
	return to, nil
}

// clearHost stops the containers and removes everything else that berth has set up on the host, but keeps all data.
// It continues after errors in order to remove as much as possible.
func clearHost(ctx context.Context, c config.Config, log *slog.Logger) error {
	c, err := withOwnRunDir(c)
	if err != nil {
		return err
	}

	// Containers that can't be reached are killed below, so that a broken containerd doesn't prevent the cleanup.
	if err := stopGracefully(ctx, c, log); err != nil {
		log.Warn("killing the containers that are still running", "error", err)
	}
	if ctx.Err() != nil {
		return ctx.Err() // the operator interrupted the wait, and runs may still be saving their work
	}

	containersErr := clearContainers(ctx, c, log)
	errs := []error{containersErr}

	// The guard is a separate process that stops containers at their deadlines even if berthd is down. Leave it running
	// if any containers remain.
	if containersErr == nil {
		errs = append(errs, guard.Shutdown(ctx, guard.NewClient(guardSocket(c))))
	}

	errs = append(errs,
		containerd.ClearRunDirs(c.RunDir),
		os.RemoveAll(assignmentsDir(c)),
		clearVolumes(ctx, c, log),
		clearNetworks(ctx, c, log),
	)
	if err := errors.Join(errs...); err != nil {
		return message.Errorf("cleanup is incomplete:\n%w", err).Advise("Fix the errors above and try again")
	}

	// Finally, remove the file that marks the run directory as belonging to this data directory.
	return os.RemoveAll(filepath.Join(c.RunDir, dataDirFile))
}

// withOwnRunDir returns c with RunDir set to the run directory (for runtime files, such as /run/berth) that berthd last
// used with this data directory. It never returns a run directory that belongs to another berthd. It relies on the
// files that recordDirs leaves in both directories, each holding the other directory's path.
func withOwnRunDir(c config.Config) (config.Config, error) {
	lastRunDir := recordedDir(filepath.Join(c.DataDir, runDirFile))
	c.RunDir = cmp.Or(lastRunDir, c.RunDir)

	dataDirInfo, err := os.Stat(c.DataDir)
	if err != nil {
		return c, fmt.Errorf("data directory: %w", err)
	}

	// owner is the data directory of the berthd that last used the run directory.
	owner := recordedDir(filepath.Join(c.RunDir, dataDirFile))
	ownerInfo, ownerErr := os.Stat(owner)
	switch {
	case ownerErr != nil:
		// No berthd uses the run directory.
	case os.SameFile(ownerInfo, dataDirInfo):
		// The run directory is ours. Use the data directory's path exactly as it was recorded, because berthd tagged
		// its processes and its network bridge with that string.
		c.DataDir = owner
	case lastRunDir == "":
		return c, message.Errorf(
			"berthd has never used data directory %s, and runtime directory %s belongs to another berthd (data directory %s)",
			c.DataDir, c.RunDir, owner).
			Advise("Use --data-dir to choose the right data directory")
	default:
		// Another berthd has taken over the run directory. Use a placeholder so that its files are left alone.
		c.RunDir = filepath.Join(c.DataDir, "unused-run-dir")
	}
	return c, nil
}

// unmountTimeout is how long to wait for the kernel to release the volumes of killed containers.
const unmountTimeout = 10 * time.Second

// clearVolumes unmounts all caches and volumes.
func clearVolumes(ctx context.Context, c config.Config, log *slog.Logger) error {
	volumes, err := openVolumes(c, false /* thin */, log)
	if err != nil {
		return err
	}

	// Unmount the volumes even if the caches fail.
	caches, cachesErr := openCaches(c, log)
	if cachesErr == nil {
		cachesErr = errors.Join(caches.UnmountAll(ctx, unmountTimeout), caches.Close())
	}
	return errors.Join(cachesErr, volumes.UnmountAll(ctx, unmountTimeout), volumes.Close())
}

func clearNetworks(ctx context.Context, c config.Config, log *slog.Logger) error {
	networks, err := network.New(c.ContainerNetwork(log))
	if err != nil {
		return err
	}
	return networks.Clear(ctx)
}

// listTimeout is how long to wait for containerd to list its containers.
const listTimeout = 30 * time.Second

// stopGracefully gives the running containers of this data directory their grace period to exit.
func stopGracefully(ctx context.Context, c config.Config, log *slog.Logger) error {
	limit := c.ShutdownGraceLimit()
	if limit == 0 {
		return nil
	}

	// A berthd that has never chosen a containerd has no containers.
	choice, err := containerd.ReadChoice(c.DataDir)
	if err != nil || choice == nil {
		return err
	}

	hostRuntime, err := openRuntime(ctx, c, log)
	if err != nil {
		return err
	}
	defer func() { _ = hostRuntime.Close() }()

	listCtx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	containers, err := hostRuntime.List(listCtx)
	if err != nil {
		return err
	}

	// Unlike the bundled containerd (Own), the host's may also run the containers of another berthd.
	if !choice.Own {
		clusterID, err := lastClusterID(c)
		if err != nil || clusterID == "" {
			return err
		}
		containers = slices.DeleteFunc(containers, func(container runtime.Container) bool {
			return container.Labels[agent.ClusterLabel] != clusterID
		})
	}

	if len(containers) > 0 {
		log.Info("stopping containers", "count", len(containers), "max_shutdown_grace", limit.String())
	}
	return agent.TerminateContainers(ctx, hostRuntime, containers, c.DataDir, limit)
}

// clearContainers kills and deletes the containers that belong to this data directory.
func clearContainers(ctx context.Context, c config.Config, log *slog.Logger) error {
	// berthd records which containerd it uses: the bundled one (Own) or the host's. Without that record, it has never
	// run here, so there are no containers.
	choice, err := containerd.ReadChoice(c.DataDir)
	if err != nil || choice == nil {
		return err
	}
	if choice.Own {
		return containerd.Clear(ctx, containerd.OwnDir(c.DataDir), choice.CgroupParent)
	}

	// The host's containerd may also run other containers, even those of another berthd. Only touch this cluster's.
	clusterID, err := lastClusterID(c)
	if err != nil || clusterID == "" {
		return err
	}

	hostRuntime, err := openRuntime(ctx, c, log)
	if err != nil {
		return err
	}
	defer func() { _ = hostRuntime.Close() }()

	containers, err := hostRuntime.List(ctx)
	errs := []error{err}
	for _, container := range containers {
		if container.Labels[agent.ClusterLabel] == clusterID {
			errs = append(errs, hostRuntime.Kill(ctx, container.ID), hostRuntime.Delete(ctx, container.ID))
		}
	}

	cgroup.Host().RemoveEmpty(choice.CgroupParent)
	return errors.Join(errs...)
}

// lastClusterID returns the ID of the cluster that this node last belonged to, as saved in the agent's checkpoint file.
// It returns "" if there is no such file.
func lastClusterID(c config.Config) (string, error) {
	data, err := os.ReadFile(filepath.Join(c.DataDir, "agent.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}

	var checkpoint struct {
		Cluster string `json:"cluster"`
	}
	err = json.Unmarshal(data, &checkpoint)
	return checkpoint.Cluster, err
}
