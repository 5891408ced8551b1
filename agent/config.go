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
	"berth/agent/nodeenv"
	"berth/backupstore"
	"berth/internal/message"
	"berth/model"
	"berth/runtime"
)

// Config configures an Agent. Fields are required unless their comments say otherwise.
type Config struct {
	// OnClusterVersion is called with the cluster version at startup, and again whenever it goes up. The cluster
	// version is the newest data format that every server understands. It may be nil.
	OnClusterVersion func(version uint64)

	Node   string // this node's ID
	BootID string // identifies the host's current boot
	Dir    string // holds agent.json, logs/ and notices/

	// CacheDir is a directory on a tmpfs where the agent caches the cluster's assignments, in case berthd restarts
	// while offline. If it's empty, they aren't cached.
	CacheDir string

	Cluster  ClusterClient
	Runtime  runtime.Runtime
	Volumes  runtime.Volumes
	Networks runtime.Networks
	Guard    Guard // the separate process that stops runs at their deadlines
	Devices  devices.Config

	// Facts holds the node's static properties. The agent adds the runtime, the GPU driver and the publish address.
	Facts model.NodeFacts

	// Storage returns the total disk space for volumes, in MiB. If it's nil, the value in Facts is used.
	Storage func() (int64, error)

	// Backups stores the backups that this node keeps for other nodes. It defaults to a store in BackupsDir.
	Backups *backupstore.Dir

	// DiskSpace measures the disk that holds the volumes, so that the agent can freeze containers while it's full.
	// Leave it nil if mounted volumes have their space reserved, because containers can then write to a full disk.
	DiskSpace func() (hostcheck.DiskSpace, error)

	Shares    []model.Share        // the configured shared directories, without their status
	HubCaches []string             // names of the Shares that are Hugging Face caches
	GangPort  int                  // UDP port for gang traffic (see GangAddress); only used in error messages
	RDMA      hostcheck.RDMA       // the zero value disables RDMA for all runs
	Publish   PublishRange         // where to publish the runs' ports
	Boottime  func() time.Duration // reads CLOCK_BOOTTIME
	Log       *slog.Logger

	// Env holds the default variables for containers. Firewall is only required if they can name a proxy.
	Env      nodeenv.Env
	Firewall nodeenv.Firewall

	// ProcessStart and CgroupsOf default to guard.ProcessStart and guard.CgroupsOf.
	ProcessStart func(pid int) (uint64, error)
	CgroupsOf    func(pid int) ([]string, error)

	// ServeAPI serves berth's API to a run's container until ctx is done, and closes the listener. It may be nil.
	ServeAPI func(ctx context.Context, run, owner string, l net.Listener) error

	// IsOnlyNode reports whether this is the cluster's only node. If so, the compressed layers of pulled images don't
	// have to be kept for other nodes.
	IsOnlyNode func() bool

	// GangAddress returns the IP address that this node uses for traffic within a gang, which is a group of runs that
	// start together. If GangAddress is nil, the value in Facts is used.
	GangAddress func() string

	// DNSProblem returns why containers can't resolve names, or the zero value if they can. It may be nil.
	DNSProblem func() message.Text

	// DiskProblem returns a warning if the data directory's disk is nearly full, and "" otherwise. It may be nil.
	DiskProblem func() string

	// ImageBytes returns model.DiskFiles.Images. It may be nil.
	ImageBytes func(context.Context) (map[string]int64, error)

	// Warnings supplies the result of Agent.Warnings. It may be nil.
	Warnings func() []model.StatusWarning

	// Interfaces returns the network interface that has the gang address, and a faster one if there is any. It may be
	// nil.
	Interfaces func(gangAddress string) (used, faster model.NetworkInterface, err error)

	Caches caches.Disk    // the zero value disables job caches
	Images gc.ImagePolicy // the zero value keeps all images

	// MaxLogBytes limits the total size of the logs of finished runs. It defaults to 4 GiB.
	MaxLogBytes int64

	// Crash is called at each of the points in crash.go, so that tests can crash the daemon there. It may be nil.
	Crash func(point string)
}

// PublishRange is the host address and port range where runs' ports are published.
type PublishRange struct {
	// Address returns the current address. A run keeps the address that it started with.
	Address func() string
	// Replace maps an address that the node no longer uses to the one that replaces it. When the agent is created, it
	// uses Replace to update the published ports that it has saved on disk. It may be nil.
	Replace func(address string) string
	// First and Last are the bounds of the port range, inclusive.
	First, Last int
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
	Env         nodeenv.Env
	Shares      []model.Share
	HubCaches   []string
	Tolerate    []string // names of processes outside berth that may share GPUs with runs, in addition to desktops
	Images      gc.ImagePolicy
	MaxLogBytes int64

	// RefusesMemberImages keeps this node from storing images imported by workspace members.
	RefusesMemberImages bool
}

// Reconfigure applies new settings. Running containers keep their variables and shared directories.
func (a *Agent) Reconfigure(s Settings) {
	a.shares.Configure(s.Shares)
	a.env.Store(&s.Env)
	a.hubCaches.Store(&s.HubCaches)
	a.devices.SetTolerated(s.Tolerate)
	a.collector.SetLimits(s.Images, cmp.Or(s.MaxLogBytes, defaultMaxLogBytes))
	a.collector.Sweep() // enforce the new limits now
	a.refusesMemberImages.Store(s.RefusesMemberImages)
	a.checkHardwareNow()
}
