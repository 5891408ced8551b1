package containerd

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"berth/internal/retry"
	"berth/runtime"
)

// HostRuntime is the Runtime for berthd's data directory. It uses either a containerd that the operator runs, or
// "berth's own containerd", a private one that HostRuntime starts and supervises.
type HostRuntime struct {
	*Runtime
	own     bool // berthd starts this containerd, and restarts it if it exits
	dataDir string
}

// OpenHost connects to a data directory's containerd. The first call for a data directory chooses it: either the one at
// cfg.Address or, if that's empty, a new private one. Later calls use the same containerd.
func OpenHost(ctx context.Context, dataDir string, cfg Config) (*HostRuntime, error) {
	// The configuration only matters the first time. After that, it's just checked against the saved choice.
	want := Choice{Address: cfg.Address, CgroupParent: cfg.CgroupParent, Namespace: cfg.Namespace}
	choice, err := ReadChoice(dataDir)
	if err != nil {
		return nil, err
	}
	if choice == nil {
		choice, err = makeChoice(ctx, want, dataDir, cfg.Log)
		if err != nil {
			return nil, err
		}
	}

	if err := choice.checkSettings(want, dataDir); err != nil {
		return nil, err
	}

	cfg.Address = choice.Address
	cfg.CgroupParent = choice.CgroupParent
	cfg.Namespace = choice.Namespace
	r, err := New(ctx, cfg)
	if err != nil {
		return nil, err
	}

	h := &HostRuntime{Runtime: r, own: choice.Own, dataDir: dataDir}
	if h.own {
		h.ensureRunning(ctx)
	}
	return h, nil
}

// OwnDir returns the directory of the containerd that berthd starts itself.
func OwnDir(dataDir string) string { return filepath.Join(dataDir, "containerd") }

// ConfigFile is the configuration of the containerd that berthd starts itself, relative to the data directory.
const ConfigFile = "containerd/" + configName

// packageUnit is the systemd unit that berth's Linux package installs for berth's own containerd. The unit can only be
// used if containerd's directory is packageUnitDir.
const (
	packageUnit    = "berth-containerd.service"
	packageUnitDir = "/var/lib/berth/containerd"
)

// spawnConfig returns the configuration for berth's own containerd.
//
// If berthd runs under systemd, containerd gets a separate unit, because as a child of berthd, it and all containers
// would inherit the restrictions of berthd's unit. That unit is packageUnit if possible, and otherwise a transient one.
func spawnConfig(dataDir string, log *slog.Logger) SpawnConfig {
	cfg := SpawnConfig{Dir: OwnDir(dataDir), Programs: runtime.ProgramDir(), Log: log}

	startedBySystemd := os.Getenv("INVOCATION_ID") != "" && os.Getppid() == 1
	cfg.Service = startedBySystemd
	if startedBySystemd && cfg.Dir == packageUnitDir {
		if _, err := os.Stat(filepath.Join("/lib/systemd/system", packageUnit)); err == nil {
			cfg.Unit = packageUnit
		}
	}
	return cfg
}

// checkSocket returns an error if nothing is listening on a Unix socket. It doesn't wait for a listener to appear.
func checkSocket(socket string) error {
	conn, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return err
	}
	return conn.Close()
}

const (
	// checkInterval is how often to check on berth's own containerd. Containers keep running while it's down.
	checkInterval = 2 * time.Second
	infoTimeout   = 5 * time.Second
)

// Supervise restarts berth's own containerd whenever it exits, until ctx is done. If the operator runs containerd,
// Supervise returns immediately, because the host's service manager restarts it.
func (h *HostRuntime) Supervise(ctx context.Context) error {
	if !h.own {
		return nil
	}

	for {
		h.ensureRunning(ctx)
		if err := rotateLog(OwnDir(h.dataDir)); err != nil {
			retry.Warn(h.cfg.Log, "failed to rotate containerd log; will retry", err)
		}
		if !retry.Sleep(ctx, checkInterval, nil) {
			return nil
		}
	}
}

// ensureRunning starts berth's own containerd if it isn't responding.
func (h *HostRuntime) ensureRunning(ctx context.Context) {
	bounded, cancel := context.WithTimeout(ctx, infoTimeout)
	_, err := h.Info(bounded)
	cancel()
	if err == nil || ctx.Err() != nil {
		return
	}

	_, err = Spawn(ctx, spawnConfig(h.dataDir, h.cfg.Log))
	if err != nil && ctx.Err() == nil {
		h.cfg.Log.Error("failed to start bundled containerd; containers can't start without it", "error", err)
	}
}
