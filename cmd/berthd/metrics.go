package main

import (
	"context"
	"fmt"
	"log/slog"

	"golang.org/x/sys/unix"

	"berth/daemon/config"
	"berth/metrics"
)

// guardMetrics returns the status of the guard, a separate process that stops containers at their deadlines even if
// berthd is down.
func (p *components) guardMetrics(ctx context.Context) (metrics.Guard, error) {
	s, err := p.guard.Status(ctx)
	return metrics.Guard{Entries: s.Entries, HasError: s.LastError != ""}, err
}

// diskMetrics returns the usage of the disks that berth writes to. "data" holds volumes, logs and the Raft log.
// "images" is the fullest disk that holds images, and is left out while containerd isn't responding.
func (p *components) diskMetrics(ctx context.Context) ([]metrics.Disk, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(p.config.DataDir, &stat); err != nil {
		return nil, fmt.Errorf("read disk usage of %s: %w", p.config.DataDir, err)
	}

	disks := []metrics.Disk{{
		Name: "data",
		Size: int64(stat.Blocks) * stat.Bsize, // #nosec G115 -- a host's disk
		Free: int64(stat.Bavail) * stat.Bsize, // #nosec G115 -- less than that
	}}

	if images, err := p.runtime.ImageDisk(ctx); err == nil {
		disks = append(disks, metrics.Disk{Name: "images", Size: images.Total, Free: images.Total - images.Used})
	}
	return disks, nil
}

// listenMetrics opens the metrics server. It returns nil if metrics.listen isn't set.
func listenMetrics(c config.Metrics, log *slog.Logger) (*metrics.Server, error) {
	if c.Listen == "" {
		return nil, nil
	}
	serverConfig, err := loadMetrics(c)
	if err != nil {
		return nil, err
	}
	serverConfig.Log = log
	return metrics.Listen(serverConfig)
}

// loadMetrics returns the metrics server's configuration after checking its certificate and token files.
func loadMetrics(m config.Metrics) (c metrics.ServerConfig, err error) {
	c = metrics.ServerConfig{Address: m.Listen, BearerFile: m.BearerFile}
	if m.TLSCert != "" {
		if c.Certificate, err = loadCertificate(m.TLSCert, m.TLSKey); err != nil {
			return c, fmt.Errorf("metrics.tls_cert, tls_key: %w", err)
		}
	}

	if m.BearerFile != "" {
		if _, err := metrics.ReadToken(m.BearerFile); err != nil {
			return c, fmt.Errorf("metrics.bearer_file: %w", err)
		}
	}
	return c, nil
}
