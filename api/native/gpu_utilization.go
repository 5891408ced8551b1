package native

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"berth/api"
	"berth/gpu"
	"berth/model"
)

// A sample is a current measurement of a GPU or a run, such as its utilization. Samples aren't part of the state, so
// these handlers get them from the nodes.

func registerMetrics(r *api.Router) {
	api.AddObject(r, "GET /runs/metrics", "list-run-metrics",
		"List current resource usage for running instances in a workspace (* for all)", listRunSamples)
	api.AddObject(r, "GET /instances/{id}/utilization", "get-instance-utilization",
		"Get the current run's resource usage over the last hour",
		api.WithTarget(withFirstRank(getInstanceUtilization)))
	api.AddRoute(r, "GET /devices/metrics", "list-device-metrics",
		"List current GPU metrics, sorted by UUID", listDeviceMetrics)
	api.AddObject(r, "GET /devices/{uuid}/metrics", "get-device-metrics",
		"Get a GPU's metrics for the last hour", api.WithTarget(getDeviceMetrics))
}

// sampleTimeout limits how long to wait for a node's GPU samples, since its driver can hang.
const sampleTimeout = 5 * time.Second

// listDeviceMetrics returns a current sample for each GPU. Nodes that don't respond are left out, except that the
// request fails if it asks for a single node and that node doesn't respond.
func listDeviceMetrics(ctx context.Context, v *api.View, in *api.NodePaging) (*api.PageResponse[gpu.Sample], error) {
	nodes, err := v.SelectNodes(in.Node)
	if err != nil {
		return nil, err
	}

	var ids []string
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}

	var samples []*gpu.Sample
	_, err = askNodes(ctx, v, ids, sampleTimeout, model.NodeService.Samples, func(node string, sample gpu.Sample) {
		d := v.Device(sample.UUID)
		if d == nil || d.Node != node {
			return // a node can only report on its own GPUs
		}

		// The server computes the hourly cost of an idle GPU itself, rather than trusting the node's value.
		sample.IdleRate = 0
		if !sample.IdleSince.IsZero() {
			sample.IdleRate = rateOf(v, d)
		}
		samples = append(samples, &sample)
	})
	if in.Node != "" && err != nil {
		return nil, err
	}

	slices.SortFunc(samples, func(x, y *gpu.Sample) int { return cmp.Compare(x.UUID, y.UUID) })
	return api.Paginate(v, "metrics", &in.Paging, slices.Values(samples), func(x *gpu.Sample) string { return x.UUID })
}

// askNodes calls ask on all nodes concurrently, and passes each sample to add. Calls to add never overlap. It returns
// the nodes that didn't respond, and the error from one of them.
func askNodes[T any](
	ctx context.Context, v *api.View, nodes []string, timeout time.Duration,
	ask func(model.NodeService, context.Context) ([]T, error), add func(node string, sample T),
) (unavailable []string, failure error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	unavailable = []string{}
	var mu sync.Mutex
	var requests sync.WaitGroup
	for _, node := range nodes {
		requests.Go(func() {
			var samples []T
			agent, err := v.Service.Cluster.Node(node)
			if err == nil {
				samples, err = ask(agent, ctx)
			}

			mu.Lock()
			defer mu.Unlock()

			if err != nil {
				v.Log.Debug("failed to get node metrics", "node", node, "error", err)
				unavailable = append(unavailable, node)
				failure = err
			}

			for _, sample := range samples {
				add(node, sample)
			}
		})
	}

	requests.Wait()
	slices.Sort(unavailable)
	return unavailable, failure
}

// getDeviceMetrics returns a GPU's samples for the last hour, which its node keeps in memory.
func getDeviceMetrics(ctx context.Context, v *api.View, d *gpu.Device, _ *deviceInput) (*model.MetricsHistory, error) {
	return metricsHistory(ctx, v, d.Node, d.UUID)
}

// rateOf returns the hourly cost of a GPU in micro-USD, counting only the runs on it that the caller can see. A run's
// rate is split evenly among its GPUs.
func rateOf(v *api.View, d *gpu.Device) (rate int64) {
	if d.Problem().Severity.IsBroken() {
		return 0 // a broken GPU isn't billed
	}
	for _, h := range d.Holders {
		if run := v.Run(h.Run); run != nil && v.CanSee(run.Workspace) && len(run.Devices) > 0 {
			rate += run.Rate / int64(len(run.Devices))
		}
	}
	return rate
}

// runSamplesTimeout limits how long to wait for samples that a node has in memory.
const runSamplesTimeout = 2 * time.Second

type runSamplesInput struct {
	api.Scope
	api.ReadOptions
}

// listRunSamples returns all samples without paging, so that the web UI can show them in its list of instances.
func listRunSamples(ctx context.Context, v *api.View, in *runSamplesInput) (*model.RunMetrics, error) {
	active, err := workspaceRows(v, in.Ref(), func(workspaceID, _ string) iter.Seq[*model.Run] {
		return v.ActiveRuns(workspaceID)
	})
	if err != nil {
		return nil, err
	}

	runs := []*model.Run{}
	nodes := []string{}
	for run := range active {
		isExternal := run.Instance == "" // it runs outside berth
		if !isExternal && hasContainer(run) {
			runs = append(runs, run)
			nodes = append(nodes, run.Node)
		}
	}

	slices.Sort(nodes)
	nodes = slices.Compact(nodes)

	// Ignore the error, because the response lists the nodes that failed.
	samples := map[runOnNode]model.RunSample{}
	unavailable, _ := askNodes(ctx, v, nodes, runSamplesTimeout, model.NodeService.RunSamples,
		func(node string, sample model.RunSample) { samples[runOnNode{sample.Run, node}] = sample })

	body := &model.RunMetrics{Items: []model.RunSample{}, UnavailableNodes: unavailable}
	for _, run := range runs {
		if sample, ok := samples[runOnNode{run.ID, run.Node}]; ok {
			sample.Instance = run.Instance
			body.Items = append(body.Items, sample)
		}
	}
	return body, nil
}

// hasContainer reports whether a run has reached the starting phase and hasn't finished yet.
func hasContainer(run *model.Run) bool {
	if run == nil || run.Phase.IsTerminal() {
		return false
	}
	beforeStarting := run.Phase.CanBecome(model.PhaseStarting)
	return !beforeStarting
}

// runOnNode is the key for a run's sample. It includes the node, so that a node can't report on other nodes' runs.
type runOnNode struct{ run, node string }

// getInstanceUtilization returns the current run's samples for the last hour, which its node keeps in memory.
func getInstanceUtilization(
	ctx context.Context, v *api.View, inst *model.Instance, _ *instanceInput,
) (*model.MetricsHistory, error) {
	run := v.Run(inst.Run)
	if !hasContainer(run) {
		return &model.MetricsHistory{Times: []int64{}, Values: model.MetricSeries{}}, nil
	}
	return metricsHistory(ctx, v, run.Node, run.ID)
}

// metricsHistory asks a node for the recent samples of the run or GPU with the given ID.
func metricsHistory(ctx context.Context, v *api.View, node, id string) (*model.MetricsHistory, error) {
	agent, err := v.Service.Cluster.Node(node)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, runSamplesTimeout)
	defer cancel()

	history, err := agent.MetricsHistory(ctx, id)
	return &history, err
}
