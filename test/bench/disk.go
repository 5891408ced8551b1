package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"berth/model"
)

var (
	diskRounds   = sized(3, 1)
	largeFileMiB = sized(256, 1)
	smallFiles   = sized(10_000, 10)
	syncedWrites = sized(200, 2)
)

const (
	diskMiB    = 1024 // of the measured instance
	smallBytes = 4096
	mebibyte   = 1 << 20
)

// diskTimes are the times to write one large file, to write many small files, and to write and sync
// one block. The first two times include the sync of the whole file system.
type diskTimes struct{ large, small, synced []time.Duration }

// measureDisk writes files to the root file system and to the data directory of a container, and, for
// comparison, to the file system of the host that stores the disks of all instances.
func (h *host) measureDisk(ctx context.Context) ([]result, error) {
	inst, err := h.runWithDisk(ctx, "disk")
	if err != nil {
		return nil, err
	}
	root, err := rootOf(inst.Run)
	if err != nil {
		return nil, err
	}
	places := []string{h.dir, filepath.Join(root, "tmp"), filepath.Join(root, volumePath)}
	times := make([]diskTimes, len(places))
	for range diskRounds {
		for i, place := range places {
			if err := times[i].write(place); err != nil {
				return nil, err
			}
		}
	}
	if _, err := h.client.StopInstance(ctx, "disk"); err != nil {
		return nil, err
	}
	var results []result
	for i, name := range []string{"root filesystem", "data directory"} {
		own, host := times[i+1], times[0]
		results = append(results,
			newResult(fmt.Sprintf("Disk: write %d MiB to the %s", largeFileMiB, name), median(own.large), "ms").beside(median(host.large)),
			newResult(fmt.Sprintf("Disk: write %s small files to the %s", count(smallFiles), name), median(own.small), "ms").beside(median(host.small)),
			newResult("Disk: write and sync 4 KiB to the "+name, median(own.synced), "ms").beside(median(host.synced)),
		)
	}
	return results, h.runIsOver(ctx, inst.Run)
}

// runWithDisk creates an instance with a disk of diskMiB, and waits until the instance is running.
func (h *host) runWithDisk(ctx context.Context, name string) (*model.Instance, error) {
	request, storage := newInstance(name, true), int64(diskMiB)
	request.Resources.StorageMiB = &storage
	inst, err := h.client.Instances.Create(ctx, request)
	if err != nil {
		return nil, err
	}
	return h.client.Wait(ctx, inst.ID, "running", waitTimeout, nil)
}

// rootOf returns the path of a container's root directory.
func rootOf(run string) (string, error) {
	for _, pattern := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/memory"} {
		var pid int
		text, err := os.ReadFile(filepath.Join(pattern, cgroupParent, run, "cgroup.procs"))
		if err != nil {
			continue
		}
		if _, err := fmt.Sscan(string(text), &pid); err != nil {
			return "", err
		}
		return fmt.Sprintf("/proc/%d/root", pid), nil
	}
	return "", fmt.Errorf("run %s has no cgroup", run)
}

// write measures all three times in a new directory below parent.
func (d *diskTimes) write(parent string) error {
	dir, err := os.MkdirTemp(parent, "bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	file, err := os.Create(filepath.Join(dir, "file"))
	if err != nil {
		return err
	}
	defer file.Close()
	began := time.Now()
	block := make([]byte, mebibyte)
	for range largeFileMiB {
		if _, err := file.Write(block); err != nil {
			return err
		}
	}
	if err := unix.Syncfs(int(file.Fd())); err != nil {
		return err
	}
	d.large = append(d.large, time.Since(began))
	for range syncedWrites {
		began = time.Now()
		if _, err := file.Write(block[:smallBytes]); err != nil {
			return err
		}
		if err := file.Sync(); err != nil {
			return err
		}
		d.synced = append(d.synced, time.Since(began))
	}
	began = time.Now()
	for i := range smallFiles {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i)), block[:smallBytes], 0o600); err != nil {
			return err
		}
	}
	if err := unix.Syncfs(int(file.Fd())); err != nil {
		return err
	}
	d.small = append(d.small, time.Since(began))
	return nil
}
