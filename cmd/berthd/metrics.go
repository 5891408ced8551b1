package main

import (
	"context"
	"fmt"

	"golang.org/x/sys/unix"

	"berth/metrics"
)

func (p *components) guardMetrics(ctx context.Context) (metrics.Guard, error) {
	s, err := p.guard.Status(ctx)
	return metrics.Guard{Entries: s.Entries, HasError: s.LastError != ""}, err
}

// diskMetrics returns the disks that berth fills: "data" has volumes, logs and the Raft log;
// "images" is the fullest disk with images. The latter is missing while containerd doesn't
// answer.
func (p *components) diskMetrics(ctx context.Context) ([]metrics.Disk, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(p.config.DataDir, &stat); err != nil {
		return nil, fmt.Errorf("disk of %s: %w", p.config.DataDir, err)
	}
	all := []metrics.Disk{{
		Name: "data",
		Size: int64(stat.Blocks) * stat.Bsize, // #nosec G115 -- a host's disk
		Free: int64(stat.Bavail) * stat.Bsize, // #nosec G115 -- less than that
	}}
	if images, err := p.runtime.ImageDisk(ctx); err == nil {
		all = append(all, metrics.Disk{Name: "images", Size: images.Total, Free: images.Total - images.Used})
	}
	return all, nil
}
