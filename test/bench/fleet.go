package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"berth/cluster"
	gpusim "berth/gpu/simulated"
	"berth/model"
	"berth/state"
	"berth/state/memdb"
)

const (
	workerGPUs = 8
	fleetImage = "bench:latest"
)

// fleet is a cluster too large for real nodes. Its workers only send reports and heartbeats.
type fleet struct {
	b       *bench
	servers []*cluster.Cluster
	workers []string // node IDs
	created int      // how many instances newInstance has named
}

// bootID is the machine's, so that a fleet can stand in for real nodes.
var bootID = strings.TrimSpace(readFile("/proc/sys/kernel/random/boot_id"))

func stampNow() model.BootTimestamp {
	return model.BootTimestamp{BootID: bootID, BoottimeMS: boottime().Milliseconds()}
}

func (b *bench) startFleet(servers, workers int) *fleet {
	f := &fleet{b: b, servers: b.startServers(servers)}
	gpus := must(gpusim.Parse(fmt.Sprint("A100-SXM4-80GB:", workerGPUs)))

	var reports []model.Report
	for n := range workers {
		id := fmt.Sprintf("01980000-0000-7000-8000-%012d", n)
		f.workers = append(f.workers, id)

		devices := must(gpusim.New(id, gpus).Inventory(b.ctx))
		reports = append(reports, model.Report{
			Node:    id,
			Devices: &devices,
			Ready:   &model.Readiness{Ready: true},
			Images:  &[]model.NodeImage{{Reference: fleetImage, Digest: "sha256:" + strings.Repeat("1", 64)}},
			Facts: &model.NodeFacts{
				Name:       fmt.Sprint("worker-", n),
				BootID:     bootID,
				GPUSource:  "simulated",
				CPUMilli:   256_000,
				MemoryMiB:  1 << 20,
				StorageMiB: 1 << 24,
			},
		})
	}

	f.send(reports)
	b.goUntilCleanup(f.sendHeartbeats)
	return f
}

// leader returns the leading server, or any server during an election.
func (f *fleet) leader() *cluster.Cluster {
	for _, server := range f.servers {
		if server.Status().Role == "leader" {
			return server
		}
	}
	return f.servers[0]
}

// send delivers reports in parallel.
func (f *fleet) send(reports []model.Report) {
	// All reports get the same stamp. Otherwise, the state would ignore parts of one that another has overtaken.
	stamp := stampNow()

	var work errgroup.Group
	work.SetLimit(64)
	for _, report := range reports {
		report.Stamp = stamp
		work.Go(func() error { return f.leader().AgentServer(report.Node).Report(f.b.ctx, report) })
	}
	check(work.Wait())
}

// proposeAll proposes commands in parallel.
func (f *fleet) proposeAll(commands []state.Command, by state.Caller) {
	var work errgroup.Group
	for _, cmd := range commands {
		work.Go(func() error {
			_, err := f.leader().Propose(f.b.ctx, cmd, by)
			return err
		})
	}
	check(work.Wait())
}

// sendHeartbeats spreads the workers' heartbeats evenly over their interval, until ctx is done.
func (f *fleet) sendHeartbeats(ctx context.Context) error {
	ticks := time.Tick(model.HeartbeatInterval / time.Duration(len(f.workers)))
	for n := 0; ctx.Err() == nil; n++ {
		id := f.workers[n%len(f.workers)]
		heartbeat := model.Heartbeat{Node: id, Stamp: stampNow()}
		_ = f.leader().AgentServer(id).Heartbeat(ctx, heartbeat) // the next one replaces a lost one
		<-ticks
	}
	return nil
}

// newInstance returns the command that starts an instance with a new name. Its volume never exists on a disk.
func (f *fleet) newInstance(gpus int) *state.CreateInstance {
	f.created++
	return &state.CreateInstance{
		Workspace: "lab",
		Name:      fmt.Sprint("bench-", f.created),
		Template:  model.TemplateRef{Name: "bench"},
		Kind:      model.KindInteractive,
		Resources: model.Resources{GPUCount: gpus, CPUMilli: 1000, MemoryMiB: 512, StorageMiB: 64},
		Spec: model.RunSpec{
			Image:       fleetImage,
			ImageDigest: "sha256:1",
			Command:     []string{"/bin/stamp"},
			StopGrace:   5,
			Stoppable:   true,
		},
		Start: true,
	}
}

// endRuns has the workers report the end of the selected runs, and returns how many those are.
func (f *fleet) endRuns(phase model.Phase, reason string, selected func(*model.Run) bool) int {
	view := f.leader().View()
	addEnd := func(report *model.Report, run *model.Run) {
		report.Runs = append(report.Runs, model.RunReport{Run: run.ID, Epoch: run.Epoch, Phase: phase, Reason: reason})
		if run.Volume != "" {
			volume := model.VolumeReport{ID: view.Volume(run.Volume).FileID(), OnDisk: true, IdleMiB: 1}
			report.Volumes = append(report.Volumes, volume)
		}
		for _, device := range run.Devices {
			release := model.DeviceRelease{Device: device.UUID, Run: run.ID, Epoch: run.Epoch}
			report.Released = append(report.Released, release)
		}
	}

	count := 0
	var reports []model.Report
	for _, id := range f.workers {
		runs := slices.Collect(memdb.Filter(view.NodeRuns(id), selected))
		count += len(runs)

		for chunk := range slices.Chunk(runs, model.MaxReportChanges) {
			report := model.Report{Node: id}
			for _, run := range chunk {
				addEnd(&report, run)
			}
			reports = append(reports, report)
		}
	}

	f.send(reports)
	return count
}
