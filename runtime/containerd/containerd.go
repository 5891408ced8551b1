// Package containerd implements runtime.Runtime on containerd and runc. If the host doesn't provide containerd, it can
// start a private one ("berth's own containerd"). All of berthd's containerd access goes through this package.
package containerd

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/log"
	"github.com/opencontainers/go-digest"
	"tags.cncf.io/container-device-interface/pkg/cdi"

	"berth/runtime"
	"berth/runtime/containerd/cgroup"
	"berth/runtime/containerd/connection"
	"berth/runtime/containerd/imagestore"
	"berth/runtime/containerd/registry"
	"berth/runtime/containerd/socketfilter"
)

// Config configures a Runtime. Address, Helper, RunDir and Log are required.
type Config struct {
	Address      string   // path of containerd's socket
	Namespace    string   // containerd namespace; empty: "berth"
	Helper       string   // absolute path of berth-helper on this host
	Client       string   // path of the berth CLI, for runtime.Spec.HasClient; may be empty
	RunDir       string   // New removes the mounts that it finds below this directory, so no other Runtime may use the directory
	CgroupParent string   // parent cgroup of new containers; empty: /berth
	HostDirs     []string // a writable shared directory must not be on the file system of / or of these directories

	MaxImport, MaxWorkspaceBytes, MaxMemberBytes int64 // as in imagestore.Policy
	Registries                                   []registry.Config
	Allowed                                      []string         // registries from which images may be pulled, as in references; empty: all
	Denied                                       runtime.DenyList // networks in which users can't name registries
	// UserNamespaces says whether containers get user namespaces; empty: UserNamespacesAuto.
	UserNamespaces UserNamespaces
	IDs            IDRange // host ids for containers with user namespaces; zero: DefaultIDRange
	// AllowInsecure allows versions of containerd and runc from which containers can break out.
	AllowInsecure bool
	Log           *slog.Logger
}

func (c Config) withDefaults() Config {
	c.Namespace = cmp.Or(c.Namespace, DefaultNamespace)
	c.CgroupParent = cmp.Or(c.CgroupParent, DefaultCgroupParent)
	c.UserNamespaces = cmp.Or(c.UserNamespaces, UserNamespacesAuto)
	return c
}

// ImagePolicy checks the registries, reads their certificate authorities, and returns the argument of SetImagePolicy.
func (c Config) ImagePolicy() (imagestore.Policy, error) {
	registries, err := registry.New(c.Registries, c.Allowed, c.Denied)
	return imagestore.Policy{
		Registries:        registries,
		MaxImport:         c.MaxImport,
		MaxWorkspaceBytes: c.MaxWorkspaceBytes,
		MaxMemberBytes:    c.MaxMemberBytes,
	}, err
}

// Runtime implements runtime.Runtime. The state of the containers is in containerd and in the
// kernel. Runtime only caches values, for speed and for times when containerd doesn't answer.
type Runtime struct {
	*imagestore.Store

	cfg     Config
	client  *connection.Client
	devices *cdi.Cache
	cgroups cgroup.FS
	rlimits rlimits

	runc runcCache

	isolation
	namespaces userNamespaces // for mounts with mapped ids

	cgroupPaths sync.Map // container id → path of the cgroup, for all known containers
	disks       sync.Map // container id → runtime.Spec.Disk, for all known containers
	chowns      sync.Map // data directory → *tenantfiles.Chown that was interrupted

	squashedShares sync.Map // path → squashedShare: shared directories whose file server maps all users to one owner

	cpuMu sync.Mutex // held while a container gets its cores

	socketFilter func() (*socketfilter.Filter, error) // socketfilter.Load, except in tests

	detailsMu sync.Mutex
	details   map[digest.Digest]*imageDetails

	// Close cancels closing by calling stop, and waits for background. background counts the goroutines that may
	// outlive the call that has started them.
	closing    context.Context
	stop       context.CancelFunc
	background sync.WaitGroup
}

var _ runtime.Runtime = (*Runtime)(nil)

// New returns a Runtime. containerd need not run: until containerd answers, the methods return
// runtime.ErrUnavailable. If an earlier berthd was killed, New ends the processes of its Exec calls
// in the background.
func New(ctx context.Context, cfg Config) (*Runtime, error) {
	cfg = cfg.withDefaults()
	if err := checkHelper(cfg.Helper); err != nil {
		return nil, err
	}
	if cfg.RunDir == "" {
		return nil, fmt.Errorf("run directory not set: %w", runtime.ErrInvalid)
	}
	if err := cfg.removeStaleMounts(); err != nil {
		return nil, fmt.Errorf("remove stale mounts: %w", err)
	}
	devices, err := openCDICache(cfg.cdiDir())
	if err != nil {
		return nil, err
	}
	limits, err := hostRlimits()
	if err != nil {
		return nil, fmt.Errorf("read process rlimits: %w", err)
	}
	isolation, err := openIsolation(cfg)
	if err != nil {
		return nil, err
	}
	policy, err := cfg.ImagePolicy()
	if err != nil {
		return nil, err
	}
	// The client library writes its own log to stderr. All errors in that log are also returned.
	if err := log.SetLevel("fatal"); err != nil {
		return nil, err
	}
	c, err := connection.Open(cfg.Address, client.WithDefaultNamespace(cfg.Namespace))
	if err != nil {
		return nil, fmt.Errorf("containerd at %s: %w: %w", cfg.Address, runtime.ErrUnavailable, err)
	}
	abandoned, err := lockAbandonedExecs(cfg.execDir())
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("prepare exec directory %s: %w", cfg.execDir(), err)
	}
	r := &Runtime{
		cfg:       cfg,
		client:    c,
		devices:   devices,
		cgroups:   cgroup.Host(),
		rlimits:   limits,
		isolation: isolation,
		details:   map[digest.Digest]*imageDetails{},

		socketFilter: socketfilter.Load,
	}
	r.Store = imagestore.New(imagestore.Config{
		Client:    c,
		Namespace: cfg.Namespace,
		Policy:    policy,
		Repaired:  r.forgetDetails,
		Log:       cfg.Log,
	})
	r.closing, r.stop = context.WithCancel(context.WithoutCancel(ctx))
	r.background.Go(func() { r.endAbandonedExecs(r.closing, abandoned) })
	return r, nil
}

func checkHelper(path string) error {
	if !filepath.IsAbs(path) {
		return fmt.Errorf("berth-helper path must be absolute (got %q)", path)
	}
	if _, err := os.Stat(path); err != nil {
		return fmt.Errorf("can't find berth-helper, which every container needs: %w", err)
	}
	return nil
}

// Close implements runtime.Runtime.
func (r *Runtime) Close() error {
	r.stop()
	r.background.Wait()
	r.namespaces.close()
	return r.client.Close()
}
