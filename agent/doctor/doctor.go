// Package doctor checks that a host meets berth's requirements. `berth admin doctor` runs every check through Check,
// and berthd runs most of them through Warnings. Checks access the machine only through Host, so tests can fake it.
package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"berth/internal/message"
	"berth/model"
)

// Options describes which of the host's resources berth uses.
type Options struct {
	DataDir string
	// Socket is the path of berthd's control socket.
	Socket string
	// Subnet is the container network's subnet. If it's zero, berthd chooses one.
	Subnet netip.Prefix
	// Bridge is the name of the container network's bridge.
	Bridge string
	// Programs is the directory with the containerd and runc that berthd starts. If it's empty, PATH is searched.
	Programs string
	// Berthd is the path of the berthd binary. If it's empty, PATH is searched.
	Berthd string
	// Peers are machines that should be able to reach this one, in addition to the nodes that berthd knows.
	Peers []netip.Addr

	// Daemon asks berthd for its status over the control socket. It's called only if the socket exists.
	Daemon func(context.Context) (Daemon, error)
	// Guard returns the status of the guard, the process that stops runs at their deadline even if berthd is down.
	Guard func(context.Context) (Guard, error)
}

// Daemon is the status of berthd and its node.
type Daemon struct {
	Version string
	Node    string // the node's name, or empty if it hasn't joined the cluster yet
	Ready   bool
	Reason  string // why the node isn't ready, as a code
	Message string // why the node isn't ready, as a sentence
	// IsWorker is set on a worker, which is a node that has no Raft log and so doesn't know the cluster's state. On a
	// worker, Message instead says why no server can be reached, and is empty if one can.
	IsWorker bool
	// AcceptCommand is the command that a cluster admin must run before workloads can use a worker's new or changed
	// hardware. It's empty if there's nothing to accept.
	AcceptCommand string
	// DNSProblem is set if containers can't resolve names, and says why.
	DNSProblem message.Text
	Shares     []model.Share // directories that the node shares with containers
	// GangNetworkProblem is set if the node has a faster network interface than the one that gangs (multi-node jobs)
	// use.
	GangNetworkProblem message.Text
	// Peers are the addresses of the cluster's other nodes. Only a server knows them.
	Peers []netip.Addr
}

// Check runs all checks. It changes nothing, apart from writing a 40 KiB temporary file to the data directory. If ctx
// is canceled, the results are invalid.
func Check(ctx context.Context, h Host, o Options) []model.Check {
	e := &checker{Host: h, Options: o}
	if !e.checkPlatform(ctx) {
		return e.checks
	}

	for _, check := range e.all() {
		check.run(ctx)
	}
	return e.checks
}

// Cost classifies a check by how often berthd can afford to run it.
type Cost int

// The costs of checks.
const (
	Cheap     Cost = iota // reads a few small files
	Expensive             // runs programs, reads large files, or writes to the disk

	// notInDaemon marks the checks that berthd never runs, because they're about the `berth admin doctor` process or
	// they query berthd.
	notInDaemon
)

// A check inspects one aspect of the host. Its run function adds any number of results to checker.checks.
type check struct {
	run  func(context.Context)
	cost Cost
}

// all returns every check, in the order that their results are shown.
func (e *checker) all() []check {
	return []check{
		{e.checkUser, notInDaemon},

		// Kernel
		{e.checkKernel, Cheap},
		{e.checkFeatures, Expensive},
		{e.checkCgroups, Expensive},
		{e.checkSecurityModules, Cheap},
		{e.checkOpenFiles, Cheap},
		{e.checkLiveBackups, Cheap},

		// Programs
		{e.checkContainerd, Expensive},
		{e.checkRunc, Expensive},
		{e.checkToolkit, Expensive},
		{e.checkFilesystemTools, Cheap},

		// Network
		{e.checkFirewall, Expensive},
		{e.checkForwarding, Cheap},
		{e.checkRoutes, Cheap},
		{e.checkPorts, Expensive},
		{e.checkProxy, notInDaemon}, // connects to other machines

		// Hardware
		{e.checkGPUs, Expensive},
		{e.checkDisks, Cheap},
		{e.checkFsync, Expensive},
		{e.checkMemory, Cheap},
		{e.checkClock, Cheap},

		// berth's own services
		{e.checkUnit, Expensive},
		{e.checkMountNamespace, Cheap},
		{e.checkControlSocket, Cheap},
		{e.checkDaemon, notInDaemon},
		{e.checkGuard, Cheap},
		{e.checkWithBerthd, notInDaemon}, // after checkDaemon, which finds the other nodes
		{e.suggestDNSServer, notInDaemon},
	}
}

// Warnings runs the checks of the given cost from inside berthd, and returns the problems to show in `berth status`. It
// skips what berthd reports to the cluster anyway: whether containerd responds, and GPU health.
func Warnings(ctx context.Context, h Host, o Options, cost Cost) (warnings []model.StatusWarning) {
	e := &checker{Host: h, Options: o, inDaemon: true}
	usable := e.checkPlatform(ctx)
	if !usable && cost != Cheap {
		return nil // the call for the cheap checks reports the unusable platform, so don't repeat that
	}

	for _, check := range e.all() {
		if usable && check.cost == cost {
			check.run(ctx)
		}
	}

	for _, c := range e.checks {
		needsRoot := c.Fix == runAsRootFix // the check was skipped, which says nothing about the host
		if c.Status == model.CheckOK || needsRoot {
			continue
		}

		w := model.StatusWarning{
			Severity: severityOf(c),
			Code:     model.WarningNodeCheck,
			Reason:   c.Name,
			Text:     message.Plain(c.Message),
		}
		if c.Fix != "" {
			w.Text = w.Advise("Suggested fix on that node: %s", c.Fix)
		}
		warnings = append(warnings, w)
	}
	return warnings
}

// severityOf returns the severity with which `berth status` shows a check's problem. Problems that are common on
// working hosts are only informational.
func severityOf(c model.Check) model.Severity {
	switch {
	case c.Fix == "": // the check was inconclusive
		return model.SeverityInfo
	case strings.HasPrefix(c.Name, "nvidia-toolkit"): // berth doesn't use the toolkit
		return model.SeverityInfo
	case c.Status == model.CheckFail:
		return model.SeverityError
	case c.Name == "unit": // berthd was started by hand
		return model.SeverityInfo
	case c.Name == "security-module": // minimal Debian images have no AppArmor tools
		return model.SeverityInfo
	}
	return model.SeverityWarning
}

// checker runs checks on one host and collects their results.
type checker struct {
	Host
	Options
	inDaemon bool // whether the checks are running inside berthd
	checks   []model.Check
	peers    []netip.Addr // the other nodes, according to berthd
}

// ok records that the named check has passed.
func (e *checker) ok(name, format string, args ...any) {
	e.add(name, model.CheckOK, "", format, args...)
}

// warn records a warning. fix tells the operator what to do, and is empty if the check was inconclusive.
func (e *checker) warn(name, fix, format string, args ...any) {
	e.add(name, model.CheckWarn, fix, format, args...)
}

// fail records a failure. fix tells the operator what to do.
func (e *checker) fail(name, fix, format string, args ...any) {
	e.add(name, model.CheckFail, fix, format, args...)
}

func (e *checker) add(name string, status model.CheckStatus, fix, format string, args ...any) {
	e.checks = append(e.checks, model.Check{
		Name:    name,
		Status:  status,
		Message: fmt.Sprintf(format, args...),
		Fix:     fix,
	})
}

// skipUnlessRoot reports whether a check that needs root must be skipped. If so, it records a warning.
func (e *checker) skipUnlessRoot(name string) bool {
	if e.UID == 0 {
		return false
	}
	e.warn(name, runAsRootFix, "skipped (requires root)")
	return true
}

// runAsRootFix is the suggested fix for a check that needs root.
const runAsRootFix = "sudo berth admin doctor"

func (e *checker) checkUser(context.Context) {
	if e.UID == 0 {
		e.ok("root", "running as root")
		return
	}
	e.warn("root", runAsRootFix, "running as UID %d; skipping checks that require root", e.UID)
}
