package agent

import (
	"cmp"
	"context"

	"berth/gpu"
	"berth/model"
	"berth/runtime"
)

// reportFacts reports this node's facts, which are properties such as its addresses, disk space and driver version. It
// does so only if they differ from those in last, which it then updates.
func (a *Agent) reportFacts(info runtime.Info, inventory *gpu.Inventory, last *nodeReport) error {
	facts := a.cfg.Facts
	facts.BootID = a.cfg.BootID
	facts.PublishAddress = a.cfg.Publish.Address()
	facts.Runtime = info.Name + " " + info.Version
	facts.Weakness = info.Weakness
	if info.Runc != "" {
		facts.Runtime += ", runc " + info.Runc
	}

	if a.cfg.Storage != nil {
		storageMiB, err := a.cfg.Storage()
		if err != nil {
			return err
		}
		facts.StorageMiB = storageMiB
	}

	if a.cfg.GangAddress != nil {
		facts.GangAddress = a.cfg.GangAddress()
	}
	if a.cfg.DNSProblem != nil {
		facts.DNSProblem = a.cfg.DNSProblem()
	}
	if a.cfg.DiskProblem != nil {
		facts.DiskProblem = a.cfg.DiskProblem()
	}

	facts.CacheMiB = a.caches.HeldMiB()
	facts.LogProblem = a.collector.LogProblem()
	facts.RefusesMemberImages = a.refusesMemberImages.Load()
	a.addInterfaces(&facts)
	facts.RDMA = a.cfg.RDMA.Facts()
	facts.GPUSource = inventory.Source
	facts.GPUMessage = inventory.Message
	facts.DriverVersion = inventory.DriverVersion
	facts.CUDAVersion = inventory.CUDAVersion

	if last.facts == nil || *last.facts != facts {
		last.facts = &facts
		a.reportedFacts.Store(&facts)
		a.reports.Add(model.Report{Facts: &facts, RDMAWorkspaces: a.cfg.RDMA.Workspaces})
	}
	return nil
}

// addInterfaces fills in the network interface that has facts.GangAddress, and a faster interface if there is one. The
// gang address carries the traffic of jobs that span several nodes.
func (a *Agent) addInterfaces(facts *model.NodeFacts) {
	if a.cfg.Interfaces == nil {
		return
	}

	used, faster, err := a.cfg.Interfaces(facts.GangAddress)
	if err != nil {
		a.warn("failed to list network interfaces", err)

		// Keep the previous values. The cluster issues a warning whenever a node starts reporting a faster interface,
		// so clearing the values for a moment would repeat that warning.
		previous := a.Facts()
		used = previous.GangInterface
		faster = previous.FasterInterface
	}
	facts.GangInterface = used
	facts.FasterInterface = faster
}

// Facts returns this node's properties as last reported, or the configured ones before the first report.
func (a *Agent) Facts() *model.NodeFacts {
	return cmp.Or(a.reportedFacts.Load(), &a.cfg.Facts)
}

// Warnings returns the problems that only this node knows about.
func (a *Agent) Warnings(context.Context) ([]model.StatusWarning, error) {
	if a.cfg.Warnings == nil {
		return nil, nil
	}
	return a.cfg.Warnings(), nil
}
