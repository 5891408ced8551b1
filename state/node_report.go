package state

import (
	"slices"
	"time"

	"berth/internal/message"
	"berth/model"
)

// This file applies the status reports that each node's agent sends to the leader.
//
// Reports can arrive out of order. They are ordered by Report.Stamp, which holds the node's boot ID and the time since
// that boot. A report is "late" if a newer one from the same boot has already been applied.
//
// A node's messages can suggest commands for an operator to run. They aren't trusted, so they go through
// withSafeCommand or healthWithSafeCommands before they're stored.

// maxPastBoots is how many of a node's earlier boot IDs are stored, so that reports from those boots can be rejected.
const maxPastBoots = 8

// Report is an update from a node's agent about the node and its devices, runs and volumes. It is safe to apply twice.
// Anything it says about another node, or about an earlier placement of a run, is ignored.
type Report struct {
	model.Report `cbor:"1,keyasint"`
}

func (c *Report) apply(t *entryTx) error {
	if t.env.Role != model.RoleNode || t.env.Principal != c.Node {
		return t.deniedError("a node can only report its own status")
	}
	if err := c.Validate(); err != nil {
		return err
	}
	if err := checkNotRemoved(t, c.Node); err != nil {
		return err
	}

	// This must come first: if the node has rebooted, the rest of the report marks all its active runs as lost.
	t.runs.applyFinalTimes(&c.Report)

	old := nodes.Get(t, "id", c.Node)
	if old != nil && slices.Contains(old.PastBoots, c.Stamp.BootID) {
		// A report from an earlier boot would look like a reboot, and would free the devices of active runs.
		return model.Errorf(model.CodeConflict, "stale report from previous boot %s of node %s (current boot is %s)",
			c.Stamp.BootID, c.Node, old.Stamp.BootID)
	}

	// The node's current status is taken only from the newest report.
	late := old != nil && old.Stamp.BootID == c.Stamp.BootID && old.Stamp.BoottimeMS > c.Stamp.BoottimeMS
	if !late {
		t.nodes.applyNodeAndDevices(old, &c.Report)
		if c.GPUMemory != nil {
			for i := range *c.GPUMemory {
				t.runs.applyGPUMemory(c.Node, &(*c.GPUMemory)[i])
			}
		}
		if c.Idle != nil {
			for i := range *c.Idle {
				t.runs.applyIdle(c.Node, &(*c.Idle)[i])
			}
		}
	}

	// The remaining parts apply even if the report is late, because the node may send them only once. Anything about a
	// run is ignored unless its epoch, which identifies one placement of the run, is the current one.
	for i := range c.ProgramErrors {
		t.runs.applyProgramError(c.Node, &c.ProgramErrors[i])
	}
	for i := range c.StartOvers {
		t.runs.applyStartOver(c.Node, &c.StartOvers[i])
	}
	for i := range c.Models {
		t.runs.applyModelDetails(c.Node, &c.Models[i])
	}

	// A volume report describes either a job's output files or the volume itself. Apply the outputs before the runs,
	// because the end of a job decides what happens to those files. The other volume reports come after the runs.
	for i := range c.Volumes {
		if c.Volumes[i].Outputs != nil {
			t.volumes.applyOutputs(c.Node, &c.Volumes[i])
		}
	}
	for i := range c.Runs {
		t.runs.applyReport(c.Node, c.Stamp, &c.Runs[i], late)
	}
	t.runs.advanceGangs(c.Node) // a gang (a multi-node job) may have been waiting for one of these runs

	for i := range c.Released {
		t.devices.release(c.Node, &c.Released[i])
	}
	for i := range c.Volumes {
		if c.Volumes[i].Outputs == nil {
			t.volumes.applyReport(c.Node, &c.Volumes[i], late)
		}
	}
	for _, id := range c.Expired {
		t.runs.markLogDeleted(c.Node, id)
	}

	t.result.Object = c.Node
	return nil
}

// applyFinalTimes applies what a node reports about runs that have already ended: how long their containers ran, and
// the outcome of jobs that finished before the node rebooted. Such a job must keep its outcome instead of being marked
// as lost, even if the node was unreachable when the job finished.
func (t runRules) applyFinalTimes(r *model.Report) {
	for _, lifetime := range r.Lifetimes {
		t.applyLifetime(r.Node, lifetime)
	}

	for i := range r.Runs {
		report := &r.Runs[i]
		if !report.IsFromEarlierBoot {
			continue
		}
		if run := runs.Get(t, "id", report.Run); run != nil && run.Kind == model.KindJob {
			const late = false
			t.applyReport(r.Node, r.Stamp, report, late)
		}
	}
}

// applyNodeAndDevices applies the parts of a report that describe the node and its devices. old is the node before the
// report. Several steps update the node's row, so each later step reads the row again.
func (t nodeRules) applyNodeAndDevices(old *model.Node, r *model.Report) {
	t.applyReport(old, r)
	if old != nil && r.Facts != nil && r.Facts.DriverVersion != old.Facts.DriverVersion {
		// GPUs that were suspended because runs failed on them get another chance with the new driver.
		t.devices.resumeAll(r.Node)
	}

	if r.Devices != nil {
		t.devices.setInventory(nodes.Get(t, "id", r.Node), r.Devices)
	}

	for i := range r.Health {
		h := healthWithSafeCommands(t, r.Node, r.Health[i])
		t.devices.setHealth(r.Node, &h)
		t.devices.applyHealthCheck(r.Node, &h)
		t.devices.applyRepairResult(r.Node, h.Device, h.RepairResult)
	}

	if r.Orphans != nil || r.Devices != nil {
		// Keep new runs off the devices that orphaned containers are using.
		t.devices.setBlocked(r.Node, nodes.Get(t, "id", r.Node).Orphans)
	}

	// Runs can't use a worker's new hardware until it has been accepted.
	t.reviewOffers(nodes.Get(t, "id", r.Node), r)

	if old != nil && r.Shares != nil {
		t.revokeShares(nodes.Get(t, "id", r.Node), old.ConfiguredShares())
		t.clearStaleNames(old.ConfiguredShares())
	}
}

// applyReport updates a node's row. old is nil only for the first report from the cluster's first server, which creates
// the row.
func (t nodeRules) applyReport(old *model.Node, r *model.Report) {
	n := model.Node{ID: r.Node, Role: model.NodeServer, Reachable: true, CreatedAt: t.at}
	if old != nil {
		n = *old
	}

	clearLost(&n) // a node that reports is no longer lost

	// After a boot, whatever the node reported earlier is out of date.
	firstReport := old == nil || old.Stamp == model.BootTimestamp{}
	rebooted := !firstReport && old.Stamp.BootID != r.Stamp.BootID
	if firstReport || rebooted {
		n.Ready = false
		n.Reason = "starting"
		n.Text = message.New(agentStarting)
		n.Since = t.at
	}
	if rebooted {
		n.Orphans = nil
		n.FencedAt = time.Time{}
		resumeNode(&n) // lifts any automatic cordon and forgets the node's failures
		n.PastBoots = append(slices.Clone(n.PastBoots), old.Stamp.BootID)
		if extra := len(n.PastBoots) - maxPastBoots; extra > 0 {
			n.PastBoots = n.PastBoots[extra:]
		}
	}

	n.Stamp = r.Stamp
	n.UpdatedAt = t.at
	n.ModifyIndex = t.index

	// A report may leave out any of these parts.
	if r.BasicFacts != nil {
		t.setBasicFacts(&n, r.BasicFacts)
	}
	if r.Facts != nil {
		t.setFacts(&n, r.Facts)
		n.RDMAWorkspaces = r.RDMAWorkspaces
	}
	if r.Devices != nil {
		n.Links = r.Devices.Links
	}
	if r.Images != nil {
		n.Images = *r.Images
	}
	if r.Orphans != nil {
		n.Orphans = *r.Orphans
	}
	if r.Shares != nil {
		n.Shares = *r.Shares
	}

	if r.Ready != nil {
		t.applyReadiness(&n, r)
	}

	nodes.Put(t, &n)

	if rebooted { // no process from the earlier boot has survived
		t.addEventOf("node.rebooted", &n, "new_boot_id", "node "+n.Name+" rebooted; any active runs were lost")
		t.endRuns(&n, model.ReasonNodeRebooted, "node "+n.Name+" rebooted")
		t.runs.settleAll(n.ID)
		t.devices.resumeAll(n.ID)
	}

	if rebooted || r.Orphans != nil {
		t.orphans.pruneReapRequests(&n)
	}
}

// applyReadiness records and announces a change in a node's readiness. r.Ready must not be nil.
func (t nodeRules) applyReadiness(n *model.Node, r *model.Report) {
	if n.Ready == r.Ready.Ready && n.Reason == r.Ready.Reason && !t.isNews(n.Message, r.Ready.Message) {
		if n.Message != r.Ready.Message {
			n.Text = withSafeCommand(t, n.ID, r.Ready.Text)
		}
		return
	}

	n.Ready = r.Ready.Ready
	n.Reason = r.Ready.Reason
	n.Since = t.at
	n.Text = withSafeCommand(t, n.ID, r.Ready.Text)

	kind := "node.not_ready"
	if n.Ready {
		kind = "node.ready"
	}
	t.addEventOf(kind, n, n.Reason, n.Message)
}

// setFacts replaces a node's facts (what its agent has found out about the machine), and adds events for problems that
// have appeared or cleared.
func (t nodeRules) setFacts(n *model.Node, facts *model.NodeFacts) {
	t.addDiskEvent(n, facts.DiskProblem)

	previousFaster := n.Facts.FasterInterface.Name
	n.Name = t.chooseName(n, facts.Name)
	n.Facts = *facts
	n.Facts.Name = n.Name
	n.Facts.DNSProblem = withSafeCommand(t, n.ID, facts.DNSProblem)

	// Tell operators, once, if the node has a faster network interface than the one that its gangs use.
	if faster := facts.FasterInterface.Name; faster != "" && faster != previousFaster {
		t.addEventOf("node.faster_interface", n, "", n.Facts.GangNetworkProblem().Message)
	}
}

// setBasicFacts records a node's versions, and names the node if it has no name yet.
func (t nodeRules) setBasicFacts(n *model.Node, basic *model.BasicFacts) {
	if n.Name == "" {
		n.Name = t.chooseName(n, basic.Name)
	}

	n.Facts.Version = basic.Version
	n.Facts.ClusterVersion = basic.ClusterVersion

	// A worker's Facts are derived from Offers.Facts, which holds what the worker advertises, so update that too.
	if n.Offers != nil && n.Offers.Facts != nil {
		facts := *n.Offers.Facts
		facts.Version = basic.Version
		facts.ClusterVersion = basic.ClusterVersion

		offers := *n.Offers
		offers.Facts = &facts
		n.Offers = &offers
	}
}

// addDiskEvent adds an event when a node's disk becomes nearly full or has free space again. n must still have the
// facts from before the report.
func (t nodeRules) addDiskEvent(n *model.Node, problem string) {
	wasLow := n.Facts.DiskProblem != ""
	isLow := problem != ""
	switch {
	case !wasLow && isLow:
		t.addEventOf("node.disk_low", n, "", problem)
	case wasLow && !isLow:
		t.addEventOf("node.disk_freed", n, "", "node "+n.Name+" is no longer low on disk space")
	}
}

// agentStarting is a node's status message until its agent reports that it's ready.
const agentStarting = "waiting for berthd to report ready"
