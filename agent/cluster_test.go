package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"berth/agent/filecontainer"
	"berth/gpu"
	"berth/model"
	"berth/runtime"
)

// fakeCluster replaces the servers. fakeCluster follows the rules of the state for
// reports, and records violations of invariants.
type fakeCluster struct {
	host *host

	repairs map[string]gpu.RepairOrder // guarded by mu

	mu         sync.Mutex
	at         gpu.Epoch
	runs       map[string]*clusterRun
	change     chan struct{} // closed at the next entry
	latest     nodeState
	purges     []string          // volumes to delete
	blobs      map[string]string // run by digest of a blob that another node has; must be set before the run is placed
	uploads    map[string]string // by run; must be set before the run is placed
	inputs     []byte            // likewise
	purgeIndex uint64
	sends      []model.SendInstruction
	receives   []model.ReceiveInstruction
	reaps      []string // orphans to kill
	testOrders map[string]gpu.TestOrder
	cleared    map[string]gpu.Epoch // devices whose faults an operator has cleared
	expiries   []string             // runs whose logs are to be deleted
	expired    []string             // reported as deleted
	heartbeats []model.Heartbeat
	errors     []model.RunProgramError
	lifetimes  []model.RunLifetime
	startOvers []model.RunStartOver
	volumes    []model.VolumeReport  // all reports of volumes
	health     []model.DeviceHealth  // all changes of the health of devices
	history    []string              // "<run> <phase>" and "<run> release <device>", as recorded
	broken     []string              // violated invariants
	failures   int                   // number of reports to refuse
	reported   func(model.RunReport) // called for each report of a run; may be nil
	faults
}

// faults configures how the cluster misbehaves.
type faults struct {
	deaf              bool          // no call is answered
	delay             time.Duration // of answers to GoAhead
	reportTakes       time.Duration
	lag               bool // answers to GoAhead come from an old state
	unkillable        bool // processes survive SIGKILL, so ends may arrive while they run
	grants            bool // leases are granted and renewed
	refusesHeartbeats bool // heartbeats fail
}

// nodeState is the last reported state of the node.
type nodeState struct {
	facts   *model.NodeFacts
	devices *gpu.Inventory
	images  []model.NodeImage
	ready   *model.Readiness
	orphans []model.Orphan
	shares  []model.Share
}

type clusterRun struct {
	model.Assignment
	modified uint64
	held     map[string]bool
	stuck    map[string]bool
	stuckBy  string
	fenced   bool // devices were released without the node
	end      model.RunReport
	reason   string
	message  string
	starts   []time.Time
	asked    []time.Time
	access   []model.AccessInfo
}

var errNoLeader = errors.New("no leader")

func newCluster(h *host) *fakeCluster {
	return &fakeCluster{host: h, at: gpu.Epoch{Incarnation: 1, Index: 10}, runs: map[string]*clusterRun{}, change: make(chan struct{})}
}

// applyEntry changes the state like one log entry.
func (c *fakeCluster) applyEntry(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.at.Index++
	change()
	close(c.change)
	c.change = make(chan struct{})
}

// place assigns a run with whole devices to the node.
func (c *fakeCluster) place(run string, edit func(*model.Assignment), devices ...string) {
	digest := c.host.digest(testImage)
	c.applyEntry(func() {
		r := &clusterRun{held: map[string]bool{}, stuck: map[string]bool{}, modified: c.at.Index}
		r.Assignment = model.Assignment{
			Run: run, Instance: "instance-of-" + run, Workspace: "workspace-1", Name: "env",
			Desired: model.RunDesiredRunning, Phase: model.PhaseAssigned, Epoch: c.at,
			Resources: model.Resources{CPUMilli: 1000, MemoryMiB: 512},
			Spec:      model.RunSpec{Image: testImage, ImageDigest: digest, StopGrace: 30},
		}
		for _, d := range devices {
			r.Devices = append(r.Devices, model.DeviceAllocation{UUID: d, Milli: 1000})
			r.held[d] = true
		}
		if edit != nil {
			edit(&r.Assignment)
		}
		c.runs[run] = r
	})
}

// edit changes a run like one log entry.
func (c *fakeCluster) edit(run string, change func(r *clusterRun)) {
	c.applyEntry(func() {
		c.runs[run].modified = c.at.Index
		change(c.runs[run])
	})
}

func (c *fakeCluster) stop(run, reason string) {
	c.edit(run, func(r *clusterRun) { r.Desired, r.StopReason = model.RunDesiredStopped, reason })
}

// markLost ends a run without its node, and with released also releases the
// devices.
func (c *fakeCluster) markLost(run string, released bool) {
	c.edit(run, func(r *clusterRun) {
		r.Phase = model.PhaseLost
		if released {
			clear(r.held)
			r.fenced = true
		}
	})
}

func (r *clusterRun) listed() bool { return !r.Phase.IsTerminal() || len(r.held) > 0 }

func (c *fakeCluster) assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error) {
	for {
		c.mu.Lock()
		if c.deaf {
			c.mu.Unlock()
			return model.AssignmentView{}, errNoLeader
		}
		view := model.AssignmentView{Cluster: "cluster-1", At: c.at, Snapshot: after.Incarnation != c.at.Incarnation, NodeInstructions: model.NodeInstructions{
			PurgeVolumes: slices.Clone(c.purges), DeleteLogs: slices.Clone(c.expiries), KillOrphans: slices.Clone(c.reaps),
			ClearedDevices: maps.Clone(c.cleared), TestOrders: c.testOrders}}
		view.RepairOrders, view.SendVolumes, view.ReceiveVolumes = c.repairs, c.sends, c.receives
		for run, r := range c.runs {
			switch {
			case !view.Snapshot && r.modified <= after.Index:
			case r.listed():
				a := r.Assignment
				a.Unreleased = a.Phase.IsTerminal()
				view.Upsert = append(view.Upsert, a)
			case !view.Snapshot:
				view.Removed = append(view.Removed, run)
			}
		}
		change, hasNewOrders := c.change, c.purgeIndex > after.Index
		c.mu.Unlock()
		if view.Snapshot || len(view.Upsert)+len(view.Removed) > 0 || hasNewOrders {
			return view, nil
		}
		select {
		case <-ctx.Done():
			return view, ctx.Err()
		case <-change:
		}
	}
}

func (c *fakeCluster) report(report model.Report) error {
	c.mu.Lock()
	if c.deaf || c.failures > 0 {
		c.failures--
		c.mu.Unlock()
		return errNoLeader
	}
	c.mu.Unlock()
	if report.Stamp.BootID == "" || report.Stamp.BoottimeMS == 0 || report.Node != "node-1" {
		c.addViolation("a report without node or stamp: %+v", report)
	}
	c.applyEntry(func() {
		for _, h := range report.Health {
			last := model.DeviceHealth{Device: h.Device, Health: gpu.Healthy}
			for _, earlier := range c.health {
				if earlier.Device == h.Device {
					last = earlier
				}
			}
			if !reflect.DeepEqual(h, last) {
				c.health = append(c.health, h)
			}
		}
		if report.GPUMemory != nil { // before the runs, as in the state
			for _, r := range *report.GPUMemory {
				c.history = append(c.history, fmt.Sprintf("%s uses %d MiB", r.Run, r.UsedMiB))
			}
		}
		for _, run := range report.Runs {
			c.apply(run)
		}
		for _, release := range report.Released {
			c.release(release)
		}
		c.lifetimes = append(c.lifetimes, report.Lifetimes...)
		c.errors = append(c.errors, report.ProgramErrors...)
		c.startOvers = append(c.startOvers, report.StartOvers...)
		c.volumes = append(c.volumes, report.Volumes...)
		for _, run := range report.Expired {
			c.expired = append(c.expired, run)
			c.expiries = slices.DeleteFunc(c.expiries, func(id string) bool { return id == run })
		}
		for _, v := range report.Volumes {
			c.volume(v)
		}
		c.latest.facts = cmp.Or(report.Facts, c.latest.facts)
		c.latest.devices = cmp.Or(report.Devices, c.latest.devices)
		c.latest.ready = cmp.Or(report.Ready, c.latest.ready)
		if report.Images != nil {
			c.latest.images = *report.Images
		}
		if report.Shares != nil {
			c.latest.shares = *report.Shares
		}
		if report.Idle != nil {
			for _, r := range *report.Idle {
				c.runs[r.Run].IsIdle, c.runs[r.Run].modified = r.IsIdle, c.at.Index
			}
		}
		if report.Orphans != nil {
			c.latest.orphans = *report.Orphans
			c.reaps = slices.DeleteFunc(c.reaps, func(id string) bool {
				return !slices.ContainsFunc(c.latest.orphans, func(o model.Orphan) bool { return o.Container == id })
			})
		}
	})
	return nil
}

// volume handles the report of a volume.
func (c *fakeCluster) volume(report model.VolumeReport) {
	for _, r := range c.runs {
		if r.Volume != nil && r.Volume.ID == report.ID && report.OnDisk && !r.Volume.OnDisk {
			claim := *r.Volume
			claim.OnDisk = true
			r.Volume, r.modified = &claim, c.at.Index
		}
	}
	if report.Deleted {
		c.purges = slices.DeleteFunc(c.purges, func(id string) bool { return id == report.ID })
	}
}

// deleteVolumes orders the deletion of volumes.
func (c *fakeCluster) deleteVolumes(ids ...string) {
	c.applyEntry(func() { c.purges, c.purgeIndex = append(c.purges, ids...), c.at.Index })
}

// clearDevice orders the end of a device's faults.
func (c *fakeCluster) clearDevice(uuid string) {
	c.applyEntry(func() { c.cleared, c.purgeIndex = map[string]gpu.Epoch{uuid: c.at}, c.at.Index })
}

// killOrphans orders the end of quarantined containers.
func (c *fakeCluster) killOrphans(ids ...string) {
	c.applyEntry(func() { c.reaps, c.purgeIndex = append(c.reaps, ids...), c.at.Index })
}

// volumeAndHealthReports returns all reports of volumes and of the health of
// devices.
func (c *fakeCluster) volumeAndHealthReports() ([]model.VolumeReport, []model.DeviceHealth) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.volumes), slices.Clone(c.health)
}

// programErrors returns the reports of errors of programs since the last call, as "<run> <reason>".
func (c *fakeCluster) programErrors() (list []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.errors {
		if !strings.Contains(e.Message, "your process") {
			c.broken = append(c.broken, fmt.Sprintf("a message for nobody: %+v", e))
		}
		shared := ""
		if strings.Contains(e.Message, "the GPU is shared") {
			shared = " shared"
		}
		list = append(list, e.Run+" "+e.Reason+shared)
	}
	c.errors = nil
	return list
}

// isDeletionOrdered reports whether a volume is to be deleted.
func (c *fakeCluster) isDeletionOrdered(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Contains(c.purges, id)
}

func (c *fakeCluster) apply(report model.RunReport) {
	if c.reported != nil {
		c.reported(report)
	}
	r := c.runs[report.Run]
	if r == nil || report.Epoch != r.Epoch || !report.Phase.IsReportedByAgent() {
		c.broken = append(c.broken, fmt.Sprintf("report of no run here: %+v", report))
		return
	}
	c.checkLived(r, report.LivedMS)
	if r.Phase == report.Phase {
		r.reason, r.message = report.Reason, report.Message
		r.access = report.Access
		if pressure := (&model.Run{Phase: r.Phase, Reason: r.reason}).ResourcePressure(); pressure != r.ResourcePressure {
			r.ResourcePressure, r.modified = pressure, c.at.Index
		}
		return
	}
	if !r.Phase.CanBecome(report.Phase) {
		if !r.Phase.IsTerminal() {
			c.broken = append(c.broken, fmt.Sprintf("%s: a step back from %s to %s", report.Run, r.Phase, report.Phase))
		}
		return
	}
	if report.Phase.IsTerminal() && report.Reason != reasonUnkillable && report.Reason != reasonDisplaced && !c.unkillable && c.containerState(report.Run) == runtime.StateRunning {
		c.broken = append(c.broken, report.Run+": its end was reported while its process runs")
	}
	r.Phase, r.reason, r.message, r.modified = report.Phase, report.Reason, report.Message, c.at.Index
	r.access = report.Access
	if report.Phase.IsTerminal() {
		r.end = report
	}
	c.history = append(c.history, report.Run+" "+string(report.Phase))
}

func (c *fakeCluster) release(release model.DeviceRelease) {
	r := c.runs[release.Run]
	if r != nil && r.fenced {
		return
	}
	if r == nil || release.Epoch != r.Epoch || !r.held[release.Device] {
		c.broken = append(c.broken, fmt.Sprintf("a release of nothing: %+v", release))
		return
	}
	r.modified = c.at.Index
	r.stuck[release.Device] = release.Stuck
	if release.Stuck {
		r.stuckBy = release.Message
		return
	}
	if c.hasContainer(release.Run) {
		c.broken = append(c.broken, release.Run+": released while it has a container")
	}
	if _, attached := c.host.networks.Attached(release.Run); attached {
		c.broken = append(c.broken, release.Run+": released while it has a network")
	}
	if !r.Phase.IsTerminal() {
		c.broken = append(c.broken, release.Run+": released before its end")
	}
	delete(r.held, release.Device)
	c.history = append(c.history, release.Run+" release "+release.Device)
}

func (c *fakeCluster) hasContainer(run string) bool { return c.containerState(run) != "" }

func (c *fakeCluster) containerState(run string) runtime.State {
	container, _ := c.host.Inspect(context.Background(), run) // empty after an error
	return container.State
}

// started is called when the process of a run starts. started checks whether the
// run may start.
func (c *fakeCluster) started(run string) {
	if filecontainer.IsFileContainer(run) {
		return // the cluster doesn't know it
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.runs[run]
	r.starts = append(r.starts, time.Now())
	if limited := r.Lease != nil || r.Spec.MaxDuration != 0; limited && milliseconds(c.host.guardedEnd(run).Kill) <= c.host.boottime() {
		c.broken = append(c.broken, run+": started without a stored end")
	}
	if len(r.asked) == 0 || time.Since(r.asked[len(r.asked)-1]) > model.GoAheadWindow {
		c.broken = append(c.broken, run+": started without a fresh go-ahead")
	}
}

func (c *fakeCluster) goAhead(ctx context.Context, run string, sent model.BootTimestamp) (model.GoAheadAnswer, error) {
	asked := time.Now()
	c.mu.Lock()
	delay := c.delay
	c.mu.Unlock()
	select {
	case <-ctx.Done():
		return model.GoAheadAnswer{}, ctx.Err()
	case <-time.After(delay):
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deaf {
		return model.GoAheadAnswer{}, errNoLeader
	}
	answer := model.GoAheadAnswer{Cluster: "cluster-1", At: c.at}
	if c.lag {
		answer.At = gpu.Epoch{Incarnation: 1, Index: 1}
		return answer, nil
	}
	r := c.runs[run]
	if r == nil {
		return answer, nil
	}
	answer.Known, answer.Ended = true, r.Phase.IsTerminal()
	answer.Start = !answer.Ended && r.Desired == model.RunDesiredRunning
	if answer.Start && sent.BoottimeMS > 0 {
		r.asked = append(r.asked, asked)
	}
	return answer, nil
}

func (c *fakeCluster) addViolation(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken = append(c.broken, fmt.Sprintf(format, args...))
}

// configure changes the faults and returns them.
func (c *fakeCluster) configure(change func()) faults {
	c.mu.Lock()
	defer c.mu.Unlock()
	if change != nil {
		change()
	}
	return c.faults
}

// runState returns a copy of a run.
func (c *fakeCluster) runState(run string) clusterRun {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := *c.runs[run]
	r.held, r.stuck = maps.Clone(r.held), maps.Clone(r.stuck)
	return r
}

// nodeReports returns the last reported state of the node.
func (c *fakeCluster) nodeReports() nodeState {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest
}

// phases returns the recorded phases and releases of a run in order.
func (c *fakeCluster) phases(run string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var own []string
	for _, line := range c.history {
		if rest, ok := strings.CutPrefix(line, run+" "); ok {
			own = append(own, rest)
		}
	}
	return strings.Join(own, ", ")
}

// check fails the test for each violated invariant.
func (c *fakeCluster) check(t *testing.T) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, rule := range slices.Compact(c.broken) {
		t.Error("broken: " + rule)
	}
	for run, r := range c.runs {
		if len(r.starts) > 1 {
			t.Errorf("run %s was started %d times", run, len(r.starts))
		}
	}
}

func epochAt(index uint64) gpu.Epoch { return gpu.Epoch{Incarnation: 1, Index: index} }

// heartbeat handles a heartbeat. With grants it renews each lease of which a quarter is
// used.
func (c *fakeCluster) heartbeat(heartbeat model.Heartbeat) error {
	c.mu.Lock()
	deaf := c.deaf || c.refusesHeartbeats
	c.mu.Unlock()
	if deaf {
		return errNoLeader
	}
	renew := map[string]bool{}
	c.mu.Lock()
	c.heartbeats = append(c.heartbeats, heartbeat)
	for _, l := range heartbeat.Runs {
		r := c.runs[l.Run]
		if r == nil {
			c.broken = append(c.broken, "a heartbeat of no run here: "+l.Run)
			continue
		}
		c.checkLived(r, l.LivedMS)
		left := r.Lease != nil && (r.Lease.End.BootID != heartbeat.Stamp.BootID || r.Lease.End.BoottimeMS-heartbeat.Stamp.BoottimeMS <= r.Lease.GrantedMS*3/4)
		renew[l.Run] = c.grants && left && !r.Phase.IsTerminal()
	}
	c.mu.Unlock()
	for run, due := range renew {
		if due {
			c.grant(run, heartbeat.Stamp.BoottimeMS)
		}
	}
	return nil
}

// grant renews the lease of a run from a time on the boot clock.
func (c *fakeCluster) grant(run string, stamp int64) {
	c.edit(run, func(r *clusterRun) {
		next := *r.Lease
		next.GrantNumber++
		next.End = model.BootTimestamp{BootID: "boot-1", BoottimeMS: stamp + next.GrantedMS}
		next.PaidUntil = c.host.boot.Add(milliseconds(next.End.BoottimeMS)).UTC()
		r.Lease = &next
	})
}

// checkLived checks that the reported lifetime isn't too long. The caller holds mu.
func (c *fakeCluster) checkLived(r *clusterRun, lived int64) {
	most := int64(0)
	if len(r.starts) > 0 {
		most = time.Since(r.starts[0]).Milliseconds()
	}
	if lived > most {
		c.broken = append(c.broken, fmt.Sprintf("%s: %d ms charged, and it has lived for %d", r.Run, lived, most))
	}
}
