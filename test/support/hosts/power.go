package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
)

// This file simulates power failures. The host's data directory is on an ext4 filesystem of its own, which can be shut
// down without flushing unwritten data. The host's boot ID and mount namespace are managed by h.driver, even though
// such a host has no GPU driver.

// EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH from linux/ext4.h.
const (
	ext4Shutdown = 0x8004587d
	ext4NoFlush  = 2
)

// diskFile returns the path of the disk image. It's in the driver's directory, which is a tmpfs.
func (h *Host) diskFile() string { return filepath.Join(h.driver.dir, "disk") }

// createDisk puts the data directory on an ext4 filesystem of its own, which is stored in memory.
func (h *Host) createDisk(ctx context.Context) error {
	if err := h.driver.createDirs(); err != nil {
		return err
	}
	if _, err := runCommand(ctx, "", "mkfs.ext4", "-q", "-E", "lazy_journal_init=1", h.diskFile(), "8G"); err != nil {
		return err
	}
	return h.mountDisk(ctx)
}

// mountDisk mounts the disk, and gives the host a new boot ID and empty state directories for containerd and runc.
func (h *Host) mountDisk(ctx context.Context) error {
	_, err := runCommand(ctx, "", "mount", "-o", "loop,noinit_itable,X-mount.mkdir", h.diskFile(), h.Data())
	if err != nil {
		return err
	}
	if err := errors.Join(os.Chmod(h.Data(), 0o700), h.driver.boot(ctx)); err != nil {
		return err
	}

	for _, dir := range []string{"/run/berth-containerd", "/run/containerd"} {
		_, err := runCommand(ctx, "", "nsenter", "--mount="+h.driver.mountNamespace(),
			"mount", "-t", "tmpfs", "-o", "mode=711,X-mount.mkdir", "run", dir)
		if err != nil {
			return err
		}
	}
	return nil
}

// BootID returns the boot ID of a host with its own disk.
func (h *Host) BootID() string {
	id, _ := os.ReadFile(filepath.Join(h.driver.dir, "boot_id")) // written at each boot
	return strings.TrimSpace(string(id))
}

// CommitJournal forces ext4 to commit its journal, as an fsync by any program would. This makes the names of new files
// durable, but not their contents, so a later power cut leaves empty files instead of missing ones.
func (h *Host) CommitJournal() error {
	return durablefile.Write(filepath.Join(h.Data(), "commit"), nil)
}

// CutPower simulates a power failure. Everything that hasn't been written to the host's disk is lost, and the other
// hosts aren't told that their connections have closed. It requires Config.OwnDisks.
func (h *Host) CutPower(ctx context.Context) error {
	disk, err := os.Open(h.Data())
	if err != nil {
		return err
	}

	// Pause berthd first, so that it can't react to the I/O errors.
	h.Pause()
	err = unix.IoctlSetPointerInt(int(disk.Fd()), ext4Shutdown, ext4NoFlush)
	if err := errors.Join(err, disk.Close()); err != nil {
		return fmt.Errorf("shut down the disk of %s: %w", h.Name, err)
	}

	// Unplug the host before killing anything, so that no more packets get out.
	_, err = runCommand(ctx, "", "ip", "-n", h.rack.name("switch"), "link", "delete", h.port())
	h.Kill()
	return errors.Join(err, deleteNamespace(h.namespace()), Eventually(ctx, h.removeContainers))
}

// removeContainers kills the host's containers, even frozen ones, and removes their cgroups.
func (h *Host) removeContainers(context.Context) (err error) {
	h.killWithContainers()
	for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/*"} {
		files, _ := filepath.Glob(root + h.CgroupParent() + "/*/cgroup.procs") // the pattern is valid
		for _, file := range files {
			group := filepath.Dir(file)
			_ = os.WriteFile(filepath.Join(group, "freezer.state"), []byte("THAWED"), 0) // only cgroup v1 needs it
			err = errors.Join(err, os.Remove(group))
		}
	}
	return err
}

// RestorePower boots a host after CutPower. Only its disk has survived.
func (h *Host) RestorePower(ctx context.Context) error {
	// Removing a mount point also removes its copies in other mount namespaces.
	err := errors.Join(
		syscall.Unmount(h.driver.mountNamespace(), syscall.MNT_DETACH),
		os.Remove(h.driver.mountNamespace()),
		syscall.Unmount(h.Data(), syscall.MNT_DETACH),
		os.Remove(h.Data()),
		os.RemoveAll(h.runDir()),
	)
	if err != nil {
		return fmt.Errorf("boot %s: %w", h.Name, err)
	}
	if err := Eventually(ctx, h.checkDiskDetached); err != nil {
		return fmt.Errorf("boot %s: %w", h.Name, err)
	}

	if err := errors.Join(h.mountDisk(ctx), h.connect(ctx)); err != nil {
		return fmt.Errorf("boot %s: %w", h.Name, err)
	}
	return h.Start()
}

// checkDiskDetached returns nil once the kernel has dropped the filesystem and its cached pages.
func (h *Host) checkDiskDetached(context.Context) error {
	loops, _ := filepath.Glob("/sys/block/loop*/loop/backing_file") // the pattern is valid
	for _, loop := range loops {
		file, _ := os.ReadFile(loop) // empty if the device has just been detached
		if strings.TrimSpace(string(file)) == h.diskFile() {
			return fmt.Errorf("disk is still attached: %s", loop)
		}
	}
	return nil
}
