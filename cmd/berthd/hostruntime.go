package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"

	"berth/agent/guard"
	"berth/cluster"
	"berth/daemon"
	"berth/gpu"
	"berth/gpu/nvml"
	"berth/gpu/simulated"
	"berth/runtime/containerd"
	"berth/runtime/network"
	"berth/runtime/volume"
)

// openGPUs returns the driver of this host's GPUs. Simulated GPUs beside a real driver are refused, because users would
// think that the GPUs are real.
func (p *components) openGPUs() (gpu.Driver, error) {
	c := p.config
	if c.SimulateGPUs == "" {
		return nvml.NewDriver(nvml.Config{
			Command:   []string{"/proc/self/exe", nvmlChild},
			KnownFile: filepath.Join(c.DataDir, "gpus.json"), Include: c.GPU.Include, Exclude: c.GPU.Exclude, MakeSlices: c.GPU.MIGOnDemand,
			LogPositionFile: filepath.Join(c.DataDir, "kernel-log-position"), Graphics: c.GPU.Graphics, Log: daemon.ComponentLog(p.log, "gpu"),
		}), nil
	}
	if kernel := nvml.Detect("/"); kernel.Loaded {
		return nil, fmt.Errorf("simulate_gpus is set, but NVIDIA driver %s is loaded on this host: remove simulate_gpus", kernel.Version)
	}
	sim, err := simulated.Parse(c.SimulateGPUs)
	if err != nil {
		return nil, fmt.Errorf("simulate_gpus: %w", err)
	}
	driver := simulated.New(p.node, sim)
	driver.IsHeld = func(uuid string) bool { return p.daemon.Agent.IsDeviceHeld(uuid) } // the agent is created later
	driver.Select(c.GPU.Include, c.GPU.Exclude)
	if !c.SimulateSteady {
		driver.EnableMishaps()
	}
	return driver, nil
}

// withoutGPUMemory returns the memory of the host without the memory of GPUs, which the kernel counts too on some hosts.
func withoutGPUMemory(totalMiB int64) int64 { return cmp.Or(nvml.ProcessorMemoryMiB("/"), totalMiB) }

func openRuntime(ctx context.Context, c Config, log *slog.Logger) (*containerd.HostRuntime, error) {
	helper, err := findHelper()
	if err != nil {
		return nil, err
	}
	ids, err := containerd.ParseIDRange(c.Isolation.IDRange)
	if err != nil {
		return nil, err
	}
	config := imageConfig(c)
	config.Address, config.CgroupParent, config.Namespace = c.Containerd.Address, c.Containerd.CgroupParent, c.Containerd.Namespace
	config.Helper, config.HostDirs, config.RunDir = helper, []string{c.DataDir}, c.RunDir
	config.UserNamespaces, config.IDs = containerd.UserNamespaces(c.Isolation.UserNamespace), ids
	config.AllowInsecure, config.Log = c.Containerd.AllowInsecure, log
	return containerd.OpenHost(ctx, c.DataDir, config)
}

// imageConfig returns the runtime's settings for images.
func imageConfig(c Config) containerd.Config {
	policy, _ := network.ParsePolicy(c.containerNetwork(nil)) // prepareConfig reports the error
	return containerd.Config{
		MaxImport: c.Images.MaxGiB << 30, MaxWorkspaceBytes: c.Images.WorkspaceGiB << 30, MaxMemberBytes: c.Images.MemberGiB << 30,
		Registries: c.registries(), Allowed: c.Images.AllowedRegistries, Denied: policy.DenyList(),
	}
}

func volumesDir(c Config) string { return filepath.Join(c.DataDir, "volumes") }

func (c *Config) networkDir() string    { return filepath.Join(c.DataDir, "network") }
func (c *Config) networkRunDir() string { return filepath.Join(c.RunDir, "net") }

func openVolumes(c Config, isThin bool, log *slog.Logger) (*volume.Volumes, error) {
	return volume.New(volume.Config{Dir: volumesDir(c), Thin: isThin, Log: log})
}

// containerNetwork returns the settings of package network.
func (c *Config) containerNetwork(log *slog.Logger) network.Config {
	return network.Config{
		Dir: c.networkDir(), RunDir: c.networkRunDir(),
		Bridge: c.Network.Bridge, Subnet: c.Network.Subnet, DNS: c.Network.DNS, Deny: c.Network.Deny, Allow: c.Network.Allow,
		GangPort: int(c.Network.GangPort), Log: log,
	}
}

// openNetworks prepares the containers' networks. If they can't work on this host, berthd
// starts nevertheless; the log and the readiness of the node have the reason.
func openNetworks(ctx context.Context, c Config, log *slog.Logger) (*network.Networks, error) {
	config := c.containerNetwork(log)
	m, _ := cluster.LoadMembership(c.DataDir) // daemon.Open reports a damaged file
	for _, server := range m.Servers {
		if address, err := netip.ParseAddrPort(server.Address); err == nil {
			config.Servers = append(config.Servers, address.Addr())
		}
	}
	n, err := network.New(config)
	if err != nil {
		return nil, err
	}
	warnings, err := n.Check(ctx)
	if err != nil {
		log.Warn("containers have no network on this host", "error", err)
	}
	for _, w := range warnings {
		log.Warn("the containers' networks have a problem", "warning", w)
	}
	return n, nil
}

// findHelper looks for berth-helper beside berthd, and in PATH.
func findHelper() (string, error) {
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), "berth-helper")
		if _, err := os.Stat(beside); err == nil {
			return beside, nil
		}
	}
	path, err := exec.LookPath("berth-helper")
	if err != nil {
		return "", errors.New("berth-helper is neither beside berthd nor in PATH: put it into the directory of berthd")
	}
	return filepath.Abs(path)
}

// guardUnit is the systemd unit of the guard, the process that ends runs at their deadlines even without berthd. The
// unit comes with berth's installation package, and works only with the run directory guardUnitRunDir.
const (
	guardUnit       = "berth-guard.service"
	guardUnitRunDir = "/run/berth"
)

func guardDir(c Config) string    { return filepath.Join(c.RunDir, "guard") }
func guardSocket(c Config) string { return filepath.Join(guardDir(c), "guard.sock") }

// openGuard starts the guard if none is running. A guard that doesn't start is logged
// and tried again by the supervisor; berthd starts without it.
func openGuard(ctx context.Context, c Config, log *slog.Logger) (*guard.Supervisor, error) {
	helper, err := findHelper()
	if err != nil {
		return nil, err
	}
	s := &guard.Supervisor{Client: guard.NewClient(guardSocket(c)), Log: log, Start: guard.StartProcess(helper, guardDir(c), guardSocket(c))}
	if hasGuardUnit(c) {
		s.Start = guard.StartUnit(guardUnit)
	}
	s.EnsureRunning(ctx)
	return s, nil
}

// hasGuardUnit reports whether systemd has started this berthd from the installation package.
func hasGuardUnit(c Config) bool {
	if os.Getenv("INVOCATION_ID") == "" || c.RunDir != guardUnitRunDir {
		return false
	}
	_, err := os.Stat(filepath.Join("/lib/systemd/system", guardUnit))
	return err == nil
}
