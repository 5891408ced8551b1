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
	workers []string
	created int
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
		reports = append(reports, model.Report{
			Node: id, Devices: new(must(gpusim.New(id, gpus).Inventory(b.ctx))), Ready: &model.Readiness{Ready: true},
			Images: &[]model.NodeImage{{Reference: fleetImage, Digest: "sha256:" + strings.Repeat("1", 64)}},
			Facts: &model.NodeFacts{Name: fmt.Sprint("worker-", n), BootID: bootID, GPUSource: "simulated",
				CPUMilli: 256_000, MemoryMiB: 1 << 20, StorageMiB: 1 << 24},
		})
	}
	f.send(reports)
	b.goUntilCleanup(f.sendHeartbeats)
	return f
}

// leader returns any server during an election.
func (f *fleet) leader() *cluster.Cluster {
	return f.servers[max(0, slices.IndexFunc(f.servers, func(s *cluster.Cluster) bool { return s.Status().Role == "leader" }))]
}

func (f *fleet) send(reports []model.Report) {
	var work errgroup.Group
	work.SetLimit(64)
	stamp := stampNow() // the same for all, or the state ignores parts of a report that another has overtaken
	for _, report := range reports {
		report.Stamp = stamp
		work.Go(func() error { return f.leader().AgentServer(report.Node).Report(f.b.ctx, report) })
	}
	check(work.Wait())
}

func (f *fleet) sendHeartbeats(ctx context.Context) error {
	ticks := time.Tick(model.HeartbeatInterval / time.Duration(len(f.workers)))
	for n := 0; ctx.Err() == nil; n++ {
		id := f.workers[n%len(f.workers)]
		_ = f.leader().AgentServer(id).Heartbeat(ctx, model.Heartbeat{Node: id, Stamp: stampNow()}) // the next one replaces it
		<-ticks
	}
	return nil
}

func (f *fleet) newInstance(gpus int) *state.CreateInstance {
	f.created++
	return &state.CreateInstance{
		Workspace: "lab", Name: fmt.Sprint("bench-", f.created), Template: model.TemplateRef{Name: "bench"}, Kind: model.KindInteractive,
		Resources: model.Resources{GPUCount: gpus, CPUMilli: 1000, MemoryMiB: 512, StorageMiB: 64},
		Spec:      model.RunSpec{Image: fleetImage, ImageDigest: "sha256:1", Command: []string{"/bin/stamp"}, StopGrace: 5, Stoppable: true},
		Start:     true,
	}
}

// endRuns has the workers report the end of some runs, and returns how many.
func (f *fleet) endRuns(phase model.Phase, reason string, isSelected func(*model.Run) bool) (count int) {
	view := f.leader().View()
	var reports []model.Report
	for _, id := range f.workers {
		for runs := range slices.Chunk(slices.Collect(memdb.Filter(view.NodeRuns(id), isSelected)), model.MaxReportChanges) {
			report := model.Report{Node: id}
			for _, run := range runs {
				report.Runs = append(report.Runs, model.RunReport{Run: run.ID, Epoch: run.Epoch, Phase: phase, Reason: reason})
				if run.Volume != "" {
					report.Volumes = append(report.Volumes, model.VolumeReport{ID: view.Volume(run.Volume).FileID(), OnDisk: true, IdleMiB: 1})
				}
				for _, d := range run.Devices {
					report.Released = append(report.Released, model.DeviceRelease{Device: d.UUID, Run: run.ID, Epoch: run.Epoch})
				}
			}
			reports, count = append(reports, report), count+len(runs)
		}
	}
	f.send(reports)
	return count
}
