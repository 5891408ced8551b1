package agent

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"time"

	"berth/agent/caches"
	"berth/agent/devices"
	"berth/agent/gc"
	"berth/agent/guard"
	"berth/agent/hostcheck"
	"berth/backupstore"
	"berth/internal/message"
	"berth/model"
	"berth/runtime"
)

// Config configures an Agent. All fields are required unless their comment names a
// default.
type Config struct {
	// OnClusterVersion gets the cluster version (the version of the data format that all servers know) at the start, and
	// each higher version; may be nil.
	OnClusterVersion func(version uint64)

	Node     string // id of this node
	BootID   string // of the host's current boot
	Dir      string // for agent.json, logs/ and notices/
	CacheDir string // on a tmpfs, for the assignments; empty: no cache
	Cluster  ClusterClient
	Runtime  runtime.Runtime
	Volumes  runtime.Volumes
	Networks runtime.Networks
	Guard    Guard // a separate process that ends runs at their deadlines, even while berthd is down
	Devices  devices.Config
	Facts    model.NodeFacts // static part; the agent adds runtime, driver and publish address
	// Storage returns the disk space for all volumes together in MiB; nil: as in Facts.
	Storage func() (int64, error)
	// Backups has the backups that this node keeps for others; nil: the store in BackupsDir.
	Backups *backupstore.Dir
	// DiskSpace returns the space of the disk with the volumes; nil: the space of mounted volumes is
	// reserved, so that writes of containers succeed even if the disk gets full.
	DiskSpace func() (hostcheck.DiskSpace, error)
	Shares    []model.Share        // shared directories from the configuration, without their state
	HubCaches []string             // names of the Shares that are Hugging Face caches
	GangPort  int                  // UDP port for the packets of gangs, for messages
	RDMA      hostcheck.RDMA       // the zero value gives no run RDMA devices
	Publish   PublishRange         // host ports for the ports of runs
	Boottime  func() time.Duration // reads CLOCK_BOOTTIME
	Log       *slog.Logger

	// ProcessStart and CgroupsOf default to the functions of package guard.
	ProcessStart func(pid int) (uint64, error)
	CgroupsOf    func(pid int) ([]string, error)

	// ServeAPI serves a run's container until ctx ends, and closes the listener. It may be nil.
	ServeAPI func(ctx context.Context, run, owner string, l net.Listener) error
	// IsOnlyHost reports whether the cluster has no other host. Then no host needs the compressed layers of pulled
	// images.
	IsOnlyHost func() bool
	// GangAddress returns this host's IP address for the traffic between the members of gangs; nil: as in Facts.
	GangAddress func() string
	// DNSProblem returns why containers can't resolve names, or the zero value if they can. It may be nil.
	DNSProblem func() message.Text
	// DiskProblem returns a warning if the disk of the data directory is nearly full, or "". It may be nil.
	DiskProblem func() string
	// Warnings returns the answer of Agent.Warnings. It may be nil.
	Warnings func() []model.StatusWarning
	// Interfaces returns the interface with the gang address, and a faster interface (see model.NodeFacts). It may be nil.
	Interfaces func(gangAddress string) (used, faster model.NetworkInterface, err error)

	Caches      caches.Disk        // the zero value gives no job a cache
	Images      gc.ImagePolicy     // the zero value keeps all images
	MaxLogBytes int64              // size of the output of all ended runs together; 0: 4 GiB
	Crash       func(point string) // called at each point at which a test may crash the daemon (crash.go); may be nil
}

// PublishRange is the address and the range of host ports at which the ports of
// runs are published.
type PublishRange struct {
	Address func() string // a run keeps the address of its start
	// Replace returns the address to which the ports at an earlier address were moved before this start; may be nil.
	Replace     func(address string) string
	First, Last int // of the range, inclusive
}

func (c *Config) setDefaults() {
	c.MaxLogBytes = cmp.Or(c.MaxLogBytes, defaultMaxLogBytes)
	if c.Crash == nil {
		c.Crash = func(string) {}
	}
	if c.ProcessStart == nil {
		c.ProcessStart = guard.ProcessStart
	}
	if c.CgroupsOf == nil {
		c.CgroupsOf = guard.CgroupsOf
	}
}

// Settings are the parts of Config that can change while the agent runs.
type Settings struct {
	Shares      []model.Share
	HubCaches   []string
	Tolerate    []string // names of processes that may use GPUs beside runs, in addition to desktops
	Images      gc.ImagePolicy
	MaxLogBytes int64

	RefusesMemberImages bool // this node stores no images that members of workspaces have imported
}

// Reconfigure applies new settings. Running containers keep their shared directories.
func (a *Agent) Reconfigure(s Settings) {
	a.shares.Configure(s.Shares)
	a.hubCaches.Store(&s.HubCaches)
	a.devices.SetTolerated(s.Tolerate)
	a.collector.SetLimits(s.Images, cmp.Or(s.MaxLogBytes, defaultMaxLogBytes))
	a.collector.Sweep()
	a.refusesMemberImages.Store(s.RefusesMemberImages)
	a.checkHardwareNow()
}
