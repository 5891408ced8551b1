package lab

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/scheduler"
	"berth/state"
)

const gpusPerNode = 8

// node is a simulated node. Like a real agent, it starts and stops containers to match the runs that the cluster's
// state assigns to it, and reports back. Its processes start instantly and exit instantly on SIGTERM.
type node struct {
	name           string
	gpus           []string // UUIDs
	boots          int
	bootedAt       time.Time
	down, draining bool
	brokenGPUs     map[string]bool
	runs           []*model.Run // runs that hold GPUs according to the state, even while the node is down
	containers     []*container
	disks          map[string]*disk // keyed by file ID
	logs           map[string]*job  // keyed by run ID
	beatAt         time.Time        // when the latest heartbeat was sent
}

// disk is a node's copy of a volume.
type disk struct {
	job      *job
	volume   string // the volume's ID
	mib      int64
	hasMoved bool // the volume has moved to another node
}

// container is a run on a node. The run's lease is the time that it may continue without hearing from the cluster.
// Heartbeats renew the lease.
type container struct {
	run  *model.Run
	task *task
	// startedAt is zero while the container waits for a disk.
	startedAt time.Time
	// paidUntil is when the container receives SIGTERM because its lease is expiring. It's zero if the lease isn't
	// enforced.
	paidUntil time.Time
	// prepaid is the part of the first lease that was reserved from the budget of the day when the run was placed. That
	// day's budget pays for this time, even if the process starts late and uses some of it after midnight.
	prepaid time.Duration
}

func (l *lab) addNodes() {
	for i := range l.Hosts {
		n := &node{
			name:       fmt.Sprint("host", i+1),
			brokenGPUs: map[string]bool{},
			disks:      map[string]*disk{},
			logs:       map[string]*job{},
		}

		for g := range gpusPerNode {
			n.gpus = append(n.gpus, fmt.Sprintf("%s-%d", n.name, g))
		}

		l.nodes = append(l.nodes, n)
		l.boot(n)
	}
}

func (l *lab) node(name string) *node {
	return l.nodes[slices.IndexFunc(l.nodes, func(n *node) bool { return n.name == name })]
}

func (l *lab) containers() iter.Seq[*container] {
	return func(yield func(*container) bool) {
		for _, n := range l.nodes {
			for _, c := range n.containers {
				if !yield(c) {
					return
				}
			}
		}
	}
}

// boot starts a node, which reports its hardware and that it's ready.
func (l *lab) boot(n *node) {
	n.boots++
	n.bootedAt = l.now
	n.down = false

	devices := &gpu.Inventory{Source: "simulated"}
	for i, uuid := range n.gpus {
		devices.Devices = append(devices.Devices, gpu.Info{
			UUID:      uuid,
			Index:     i,
			Minor:     int64(i),
			Type:      "H100",
			Model:     "H100",
			MemoryMiB: 80_000,
		})
	}

	facts := &model.NodeFacts{
		Name:        n.name,
		BootID:      l.stamp(n).BootID,
		CPUMilli:    128_000,
		MemoryMiB:   1 << 20,
		StorageMiB:  1 << 24,
		GPUSource:   "simulated",
		GangAddress: fmt.Sprint("10.0.0.", slices.Index(l.nodes, n)+1),
	}
	l.report(n, &model.Report{Facts: facts, Devices: devices, Ready: &model.Readiness{Ready: true}})
}

// crash kills all of a node's processes. The node stays silent until it boots again.
func (l *lab) crash(n *node) {
	if !n.down {
		const listAll = true // a real node would have listed all its runs seconds ago
		l.sendHeartbeat(n, listAll)
	}
	for len(n.containers) > 0 {
		l.removeContainer(n, n.containers[0], "host_lost")
	}

	n.down = true
	l.after(time.Minute, func() {}) // forces a step, in which the leader notices the silence
}

// stamp returns the current time on a node's boot clock, which starts at 1 ms.
func (l *lab) stamp(n *node) model.BootTimestamp {
	return model.BootTimestamp{
		BootID:     fmt.Sprint("boot", n.boots),
		BoottimeMS: 1 + l.now.Sub(n.bootedAt).Milliseconds(),
	}
}

// report sends r to the state on behalf of a node.
func (l *lab) report(n *node, r *model.Report) {
	r.Node = n.name
	r.Stamp = l.stamp(n)
	l.must(state.Caller{Role: model.RoleNode, Principal: n.name}, &state.Report{Report: *r})
}

// syncNodes syncs every node, and reports whether any of them released GPUs.
func (l *lab) syncNodes() (released bool) {
	l.endMoves()
	for _, n := range l.nodes {
		if l.syncNode(n) {
			released = true
		}
	}
	return released
}

// syncNode starts and stops a node's containers and sends the changes to the state. It reports whether the node
// released GPUs.
func (l *lab) syncNode(n *node) (released bool) {
	var r model.Report
	n.runs = n.runs[:0]
	for run := range l.View().NodeRuns(n.name) {
		holdsGPUs := true // a node that's down can't release anything
		if !n.down {
			holdsGPUs = l.syncRun(n, run, &r)
		}
		if holdsGPUs {
			n.runs = append(n.runs, run)
			continue
		}

		// The run is over, so release its GPUs and report how much space its volume now uses.
		for _, d := range run.Devices {
			r.Released = append(r.Released, model.DeviceRelease{Device: d.UUID, Run: run.ID, Epoch: run.Epoch})
		}

		if v := l.View().Volume(run.Volume); v != nil && n.disks[v.FileID()] != nil {
			r.Volumes = append(r.Volumes, model.VolumeReport{
				ID:      v.FileID(),
				OnDisk:  true,
				IdleMiB: n.disks[v.FileID()].mib,
			})
		}
	}

	if len(r.Runs)+len(r.Released) > 0 {
		l.report(n, &r)
	}
	if !n.down && !n.beatAt.Equal(l.now) {
		listAll := l.now.Truncate(day / 4).Equal(l.now) // every six hours
		l.sendHeartbeat(n, listAll)
	}
	return len(r.Released) > 0
}

// syncRun adds any change in a run's status to r, and reports whether the run still needs its GPUs.
func (l *lab) syncRun(n *node, run *model.Run, r *model.Report) bool {
	at := slices.IndexFunc(n.containers, func(c *container) bool { return c.run.ID == run.ID })
	if run.Phase.IsTerminal() {
		if at >= 0 {
			l.removeContainer(n, n.containers[at], run.Reason)
		}
		return false
	}

	isNew := at < 0
	if isNew {
		at = len(n.containers)
		l.addContainer(n, run)
	}

	c := n.containers[at]
	c.run = run
	if isNew || !c.paidUntil.IsZero() { // an enforced lease may have been renewed
		l.readLease(n, c)
	}

	// End the container if its time has come.
	end, phase, reason := c.plannedEnd()
	if !end.IsZero() && !end.After(l.now) {
		l.endContainer(n, c, phase, reason, r)
		return false
	}

	if c.startedAt.IsZero() && run.Desired == model.RunDesiredRunning && !l.awaitsDisk(run) {
		l.start(n, c, r)
	}
	return true
}

// addContainer appends a container to n.containers for a run that was just placed. It doesn't start the process.
func (l *lab) addContainer(n *node, run *model.Run) {
	lease := time.Duration(l.View().Meter(run.ID).GrantedMS) * time.Millisecond
	midnight := (model.DayOf(run.Times.Assigned) + 1).Start()
	untilMidnight := midnight.Sub(run.Times.Assigned)
	t := l.taskOf(run)

	n.containers = append(n.containers, &container{task: t, prepaid: min(lease, untilMidnight)})
	n.logs[run.ID] = t.job
	t.reservedFrom = l.ownReservationStart(run)
}

// endContainer removes a container, and adds its run's final report to r.
func (l *lab) endContainer(n *node, c *container, phase model.Phase, reason string, r *model.Report) {
	run := c.run
	report := model.RunReport{
		Run:     run.ID,
		Epoch:   run.Epoch,
		Phase:   phase,
		Reason:  reason,
		Message: run.StopMessage,
		LivedMS: c.age(l.now).Milliseconds(),
	}

	if reason == model.ReasonExited {
		exitCode := l.exit(c, phase)
		report.ExitCode = &exitCode
	} else {
		l.checkWarned(run, reason)
	}

	r.Runs = append(r.Runs, report)
	l.removeContainer(n, c, reason)
}

// readLease updates c.paidUntil if the run's lease is enforced as a deadline.
func (l *lab) readLease(n *node, c *container) {
	lease := l.View().Meter(c.run.ID).Lease
	if lease.IsDeadline && lease.End.BootID != "" {
		sinceBootMS := lease.GraceStartMS(c.run.Spec.StopGrace) - 1 // the clock in stamp starts at 1
		c.paidUntil = n.bootedAt.Add(time.Duration(sinceBootMS) * time.Millisecond)
	}
}

// awaitsDisk reports whether a run is waiting for a disk to arrive from another node. The runs of a gang (its ranks)
// start together, so each also waits for the disks of the others.
func (l *lab) awaitsDisk(run *model.Run) bool {
	for v := range l.View().IncomingVolumes() {
		needsVolume := func(rank model.PlacedRank) bool { return rank.Run == v.Incoming.Run }
		if v.Incoming.Run == run.ID || slices.ContainsFunc(run.Ranks, needsVolume) {
			return true
		}
	}
	return false
}

// start starts a container's process, creates its disk if necessary, and adds both changes to r.
func (l *lab) start(n *node, c *container, r *model.Report) {
	c.startedAt = l.now
	l.checkStart(n, c)
	if v := l.View().Volume(c.run.Volume); v != nil && n.disks[v.FileID()] == nil {
		n.disks[v.FileID()] = &disk{job: c.task.job, volume: v.ID, mib: c.task.job.dataMiB}
		r.Volumes = append(r.Volumes, model.VolumeReport{ID: v.FileID(), OnDisk: true})
	}
	r.Runs = append(r.Runs, model.RunReport{Run: c.run.ID, Epoch: c.run.Epoch, Phase: model.PhaseRunning})
	l.noteStart(c)
}

// age returns how long the container has been running, or 0 if it hasn't started.
func (c *container) age(now time.Time) time.Duration { return now.Sub(cmp.Or(c.startedAt, now)) }

// plannedEnd returns when and how a container will exit, or the zero time if it never will. A container lives for at
// least a minute, so that time advances even if the scheduler keeps placing and stopping a run.
func (c *container) plannedEnd() (end time.Time, phase model.Phase, reason string) {
	if c.run.Desired == model.RunDesiredStopped {
		return c.run.Times.Assigned.Add(time.Minute), model.PhaseStopped, c.run.StopReason
	}
	if c.startedAt.IsZero() {
		return end, phase, reason
	}

	consider := func(t time.Time, p model.Phase, why string) {
		if end.IsZero() || t.Before(end) {
			end = t
			phase = p
			reason = why
		}
	}

	if left, p := c.task.timeToExit(); left > 0 {
		consider(c.startedAt.Add(left).Round(tick), p, model.ReasonExited)
	}
	if spec := &c.run.Spec; spec.MaxDuration > 0 {
		lifetime := time.Duration(spec.MaxDuration)*time.Second - spec.MaxDurationGrace()
		consider(c.startedAt.Add(lifetime), model.PhaseFailed, model.ReasonMaxDuration)
	}
	if !c.paidUntil.IsZero() {
		consider(c.paidUntil, model.PhaseStopped, model.ReasonLeaseExpired)
	}
	return end, phase, reason
}

func (l *lab) removeContainer(n *node, c *container, reason string) {
	n.containers = slices.DeleteFunc(n.containers, func(other *container) bool { return other == c })
	l.noteEnd(c, reason)
}

// sendHeartbeat tells the leader that a node is alive. Each run that a heartbeat lists adds Raft log entries. So unless
// listAll is set, it lists only runs with enforced leases, and those only on every third tick or when the lease is
// about to run out.
func (l *lab) sendHeartbeat(n *node, listAll bool) {
	n.beatAt = l.now
	beat := model.Heartbeat{Node: n.name, Stamp: l.stamp(n)}
	for _, c := range n.containers {
		lifetime := model.RunLifetime{Run: c.run.ID, LivedMS: c.age(l.now).Milliseconds()}
		renew := false
		if !c.paidUntil.IsZero() {
			lifetime.EndMS = l.View().Meter(c.run.ID).Lease.End.BoottimeMS
			renew = c.paidUntil.Sub(l.now) <= tick || l.now.Truncate(3*tick).Equal(l.now)
		}
		if listAll || renew {
			beat.Runs = append(beat.Runs, lifetime)
		}
	}
	l.leader.RecordHeartbeat(beat)
}

// moveTime returns when an incoming volume will have arrived.
func moveTime(v *model.Volume) time.Time {
	return v.Incoming.Since.Add(scheduler.TransferTime(v.Incoming.DataMiB))
}

// endMoves completes the disk moves that are due. A move fails if either node is down.
func (l *lab) endMoves() {
	for v := range l.View().IncomingVolumes() {
		if moveTime(v).After(l.now) {
			continue
		}

		from := l.node(v.Node)
		to := l.node(v.Incoming.Node)
		cmd := &state.EndMove{Volume: v.ID, File: v.Incoming.File}
		if from.down || to.down {
			cmd.Error = "the connection is lost"
		} else if d := from.disks[v.FileID()]; d != nil {
			to.disks[v.Incoming.File] = new(*d)
			d.hasMoved = true
			l.result.Seen["moved disks"]++
		}
		l.must(state.Caller{Role: model.RoleSystem}, cmd)
	}
}

// deleteExpiredFiles deletes the logs and disks that the state tells each node to delete.
func (l *lab) deleteExpiredFiles() {
	for _, n := range l.nodes {
		if n.down {
			continue
		}

		instructions := l.View().NodeInstructions(n.name)
		for _, run := range instructions.DeleteLogs {
			if j := n.logs[run]; j != nil && !j.isNotebook {
				l.checkDeletion(j, "the log of run "+run, "")
			}
			delete(n.logs, run)
		}

		var volumes []model.VolumeReport
		for _, file := range instructions.PurgeVolumes {
			if d := n.disks[file]; d != nil && !d.hasMoved {
				l.checkDeletion(d.job, "volume "+d.volume, d.volume)
			}
			delete(n.disks, file)
			volumes = append(volumes, model.VolumeReport{ID: file, Deleted: true})
		}

		for _, trim := range instructions.TrimVolumes {
			volumes = append(volumes, model.VolumeReport{ID: trim.Volume, OnDisk: true, TrimIndex: trim.Index})
		}

		for batch := range slices.Chunk(volumes, model.MaxReportChanges) {
			l.report(n, &model.Report{Volumes: batch})
		}

		for batch := range slices.Chunk(instructions.DeleteLogs, model.MaxReportChanges) {
			l.report(n, &model.Report{Expired: batch})
		}
	}
}
