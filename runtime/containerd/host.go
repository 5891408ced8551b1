package containerd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"berth/internal/durablefile"
	"berth/internal/retry"
	"berth/runtime"
)

// DefaultCgroupParent and DefaultNamespace apply if the configuration has no other value.
const (
	DefaultCgroupParent = "/berth"
	DefaultNamespace    = "berth"
)

// Choice records which containerd, namespace and parent cgroup the berthd of a data directory uses. The choice never
// changes, because containers can't move.
type Choice struct {
	Address      string `json:"address"`
	Own          bool   `json:"own"` // berthd starts this containerd; its files are in OwnDir
	CgroupParent string `json:"cgroup_parent"`
	Namespace    string `json:"namespace,omitempty"` // empty: DefaultNamespace
}

// checkSettings returns an error if the settings contradict the choice. Empty and default settings
// are always allowed.
func (c *Choice) checkSettings(want Choice, dataDir string) error {
	for _, s := range []struct{ key, want, fallback, is string }{
		{"address", want.Address, "", c.Address},
		{"cgroup_parent", want.CgroupParent, DefaultCgroupParent, c.CgroupParent},
		{"namespace", want.Namespace, DefaultNamespace, cmp.Or(c.Namespace, DefaultNamespace)},
	} {
		if s.want != "" && s.want != s.fallback && s.want != s.is {
			return fmt.Errorf("containerd.%s is %s, but the containers of %s are in %s and can't move: remove the setting",
				s.key, s.want, dataDir, s.is)
		}
	}
	return nil
}

func choicePath(dataDir string) string { return filepath.Join(dataDir, "containerd.json") }

// ReadChoice returns the choice of a data directory, or nil if the data directory has no choice
// yet.
func ReadChoice(dataDir string) (*Choice, error) {
	raw, err := os.ReadFile(choicePath(dataDir)) // #nosec G304 -- below data_dir
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("containerd's address: %w", err)
	}
	c := &Choice{}
	if err := json.Unmarshal(raw, c); err != nil {
		return nil, fmt.Errorf("containerd's address: %s: %w", choicePath(dataDir), err)
	}
	return c, nil
}

func (c *Choice) write(dataDir string) error {
	raw, err := json.Marshal(c)
	if err == nil {
		err = durablefile.Write(choicePath(dataDir), append(raw, '\n'))
	}
	if err != nil {
		return fmt.Errorf("containerd's address: %w", err)
	}
	return nil
}

// OwnDir returns the directory of the containerd that berthd starts itself.
func OwnDir(dataDir string) string { return filepath.Join(dataDir, "containerd") }

// packageUnit is the systemd unit that berth's Linux package installs for berth's own containerd. The unit works only
// for the containerd in packageUnitDir.
const (
	packageUnit    = "berth-containerd.service"
	packageUnitDir = "/var/lib/berth/containerd"
)

// spawnConfig returns the configuration of berth's own containerd. If systemd has started this berthd, systemd starts
// containerd too: as a child of berthd, containerd and all containers would inherit the restrictions of berthd's unit.
// If containerd's directory is packageUnitDir, containerd runs in packageUnit.
func spawnConfig(dataDir string, log *slog.Logger) SpawnConfig {
	s := SpawnConfig{Dir: OwnDir(dataDir), Programs: runtime.ProgramDir(), Log: log}
	s.Service = os.Getenv("INVOCATION_ID") != "" && os.Getppid() == 1
	if s.Service && s.Dir == packageUnitDir {
		if _, err := os.Stat(filepath.Join("/lib/systemd/system", packageUnit)); err == nil {
			s.Unit = packageUnit
		}
	}
	return s
}

// HostRuntime is the Runtime of a data directory. HostRuntime also starts berth's own containerd.
type HostRuntime struct {
	*Runtime
	isOwn   bool // berthd starts this containerd, and restarts it when it has ended
	dataDir string
}

// OpenHost connects to the containerd of a data directory. The first call for a data directory
// chooses the containerd: the containerd at cfg.Address, or, if cfg.Address is empty, a new
// containerd of berth's own. Later calls use the same containerd.
func OpenHost(ctx context.Context, dataDir string, cfg Config) (*HostRuntime, error) {
	want := Choice{Address: cfg.Address, CgroupParent: cfg.CgroupParent, Namespace: cfg.Namespace}
	choice, err := ReadChoice(dataDir)
	if err != nil {
		return nil, err
	}
	if choice == nil {
		if choice, err = makeChoice(ctx, want, dataDir, cfg.Log); err != nil {
			return nil, err
		}
	}
	if err := choice.checkSettings(want, dataDir); err != nil {
		return nil, err
	}
	cfg.Address, cfg.CgroupParent, cfg.Namespace = choice.Address, choice.CgroupParent, choice.Namespace
	r, err := New(ctx, cfg)
	if err != nil {
		return nil, err
	}
	h := &HostRuntime{Runtime: r, isOwn: choice.Own, dataDir: dataDir}
	if h.isOwn {
		h.ensureRunning(ctx)
	}
	return h, nil
}

// makeChoice chooses the containerd of a new data directory and stores the choice. If an operator has deleted the
// content of the data directory while containers ran, no containerd knows these containers any more: makeChoice ends
// them, because they would keep using GPUs that berth assigns to new containers.
func makeChoice(ctx context.Context, choice Choice, dataDir string, log *slog.Logger) (*Choice, error) {
	if choice.Address != "" {
		if err := checkSocket(choice.Address); err != nil {
			return nil, fmt.Errorf("containerd.address %s: %w: start that containerd, or remove the setting", choice.Address, err)
		}
	} else {
		if err := Clear(ctx, OwnDir(dataDir), choice.CgroupParent); err != nil {
			return nil, fmt.Errorf("end the containers of an earlier installation in %s: %w", dataDir, err)
		}
		address, err := Spawn(ctx, spawnConfig(dataDir, log))
		if err != nil {
			return nil, fmt.Errorf("berth's own containerd doesn't start: %w", err)
		}
		choice.Address, choice.Own = address, true
	}
	log.Info("containerd chosen for this data directory; the choice can't be changed", "address", choice.Address, "own", choice.Own)
	return &choice, choice.write(dataDir)
}

// checkSocket returns an error at once if no process listens on a socket.
func checkSocket(socket string) error {
	conn, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return err
	}
	return conn.Close()
}

const (
	// checkInterval is the time between two checks of berth's own containerd. Containers continue
	// while containerd is down.
	checkInterval = 2 * time.Second
	infoTimeout   = 5 * time.Second
)

// Supervise restarts berth's own containerd whenever it has ended, until ctx ends. If the
// containerd belongs to the host, Supervise returns at once, because the host's service manager
// restarts it.
func (h *HostRuntime) Supervise(ctx context.Context) error {
	if !h.isOwn {
		return nil
	}
	for {
		h.ensureRunning(ctx)
		if err := rotateLog(OwnDir(h.dataDir)); err != nil {
			h.cfg.Log.Warn("the log of berth's own containerd can't be shortened; it will be tried again", "error", err)
		}
		if !retry.Sleep(ctx, checkInterval, nil) {
			return nil
		}
	}
}

func (h *HostRuntime) ensureRunning(ctx context.Context) {
	bounded, cancel := context.WithTimeout(ctx, infoTimeout)
	_, err := h.Info(bounded)
	cancel()
	if err == nil || ctx.Err() != nil {
		return
	}
	if _, err := Spawn(ctx, spawnConfig(h.dataDir, h.cfg.Log)); err != nil && ctx.Err() == nil {
		h.cfg.Log.Error("berth's own containerd doesn't start; no container can start until it does", "error", err)
	}
}
