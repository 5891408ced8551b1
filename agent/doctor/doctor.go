// Package doctor checks that a host meets berth's requirements. Checks access the machine only through Host, so tests
// can fake it.
package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	"berth/internal/message"
	"berth/model"
)

// Options say which resources of the host berth uses.
type Options struct {
	DataDir string
	Socket  string       // control socket
	Subnet  netip.Prefix // of the containers' network; zero: berthd chooses
	Bridge  string       // of the containers' network
	// Programs is the directory of the containerd and runc that berthd starts; empty: PATH.
	Programs string
	// Berthd is the path of the program berthd; empty: PATH.
	Berthd string

	// Daemon returns the status of the berthd at the control socket. Daemon is called only if the socket exists.
	Daemon func(context.Context) (Daemon, error)
	// Guard returns the status of the guard, the process that ends runs at their deadline even without berthd.
	Guard func(context.Context) (Guard, error)
}

// Daemon is the status of berthd and of its node.
type Daemon struct {
	Version string
	Node    string // name of the node; empty if the node isn't in the cluster yet
	Ready   bool
	Reason  string // why the node isn't ready, as a code
	Message string // why the node isn't ready, as a sentence
	// IsWorker is true on a node without the Raft log, which doesn't know the cluster's state. Message then says why
	// the worker can't reach a server; empty: it can.
	IsWorker bool
	// AcceptCommand is the command with which a cluster admin allows runs on the new or changed hardware of a worker;
	// empty: there is no such hardware.
	AcceptCommand string
	// DNSProblem says why containers can't resolve names; empty: they can.
	DNSProblem message.Text
	Shares     []model.Share // directories that the node shares with containers
	// GangNetworkProblem names a faster interface than the interface of gangs; empty: no interface is faster.
	GangNetworkProblem message.Text
}

// Check runs all checks. It writes a temporary file of 40 KiB to the data directory and changes
// nothing else. After the end of ctx the results are invalid.
func Check(ctx context.Context, h Host, o Options) []model.Check {
	e := &checker{Host: h, Options: o}
	for _, check := range e.all() {
		check.run(ctx)
	}
	return e.checks
}

// Cost says how often berthd can afford a check.
type Cost int

// The costs of checks.
const (
	Cheap     Cost = iota // reads a few small files
	Expensive             // runs programs, reads large files, or writes to the disk
	// notInDaemon marks checks that berthd never runs: those about the process berth admin doctor, and those that ask berthd.
	notInDaemon
)

type check struct {
	run  func(context.Context)
	cost Cost
}

func (e *checker) all() []check {
	return []check{
		{e.checkUser, notInDaemon}, {e.checkKernel, Cheap}, {e.checkFeatures, Expensive}, {e.checkCgroups, Expensive},
		{e.checkSecurityModules, Cheap}, {e.checkOpenFiles, Cheap}, {e.checkLiveBackups, Cheap},
		{e.checkContainerd, Expensive}, {e.checkRunc, Expensive}, {e.checkToolkit, Expensive}, {e.checkFilesystemTools, Cheap},
		{e.checkFirewall, Expensive}, {e.checkForwarding, Cheap}, {e.checkRoutes, Cheap},
		{e.checkGPUs, Expensive},
		{e.checkDisks, Cheap}, {e.checkFsync, Expensive}, {e.checkMemory, Cheap}, {e.checkClock, Cheap},
		{e.checkUnit, Expensive}, {e.checkMountNamespace, Cheap}, {e.checkControlSocket, Cheap},
		{e.checkDaemon, notInDaemon}, {e.checkGuard, Cheap},
	}
}

// Warnings runs the checks of one cost for berthd, and returns the problems for berth status. Warnings leaves out what
// berthd reports to the cluster anyway: whether containerd answers, and the health of the GPUs.
func Warnings(ctx context.Context, h Host, o Options, cost Cost) (warnings []model.StatusWarning) {
	e := &checker{Host: h, Options: o, inDaemon: true}
	for _, check := range e.all() {
		if check.cost == cost {
			check.run(ctx)
		}
	}

	for _, c := range e.checks {
		if c.Status == model.CheckOK || c.Fix == runAsRoot {
			continue
		}

		w := model.StatusWarning{
			Severity: severityOf(c),
			Code:     model.WarningHostCheck,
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

// severityOf returns the severity of a finding in berth status. What is common on working hosts is only information.
func severityOf(c model.Check) model.Severity {
	switch {
	case c.Fix == "", strings.HasPrefix(c.Name, "nvidia-toolkit"): // the check couldn't find out; berth doesn't use the program
		return model.SeverityInfo
	case c.Status == model.CheckFail:
		return model.SeverityError
	case c.Name == "unit", c.Name == "security-module": // berthd was started by hand; the default of Red Hat
		return model.SeverityInfo
	}
	return model.SeverityWarning
}

// checker collects the results of the checks of one host.
type checker struct {
	Host
	Options
	inDaemon bool // see Warnings
	checks   []model.Check
}

func (e *checker) ok(name, format string, args ...any) {
	e.add(name, model.CheckOK, "", format, args...)
}

func (e *checker) warn(name, fix, format string, args ...any) {
	e.add(name, model.CheckWarn, fix, format, args...)
}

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

// skipUnlessRoot reports whether a check must be skipped because it needs root, and adds a warning in
// this case.
func (e *checker) skipUnlessRoot(name string) bool {
	if e.UID == 0 {
		return false
	}
	e.warn(name, runAsRoot, "skipped (requires root)")
	return true
}

const runAsRoot = "sudo berth admin doctor"

func (e *checker) checkUser(context.Context) {
	if e.UID == 0 {
		e.ok("root", "running as root")
		return
	}
	e.warn("root", runAsRoot, "running as UID %d; skipping checks that require root", e.UID)
}
