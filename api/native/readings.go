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

// A reading is a current measurement of a GPU or a run, such as its utilization. Only the nodes have readings.

func registerReadings(r *api.Router) {
	api.AddObject(r, "GET /runs/readings", "list-run-readings", "List what the running instances of a workspace (* for all workspaces) use now", listRunReadings)
	api.AddObject(r, "GET /instances/{id}/readings", "get-instance-readings",
		"Get what the current run of an instance has used in the last hour", api.WithTarget(withFirstMember(getInstanceReadings)))
	api.AddRoute(r, "GET /devices/readings", "list-device-readings", "List what the GPUs measure now, in order of UUID", listReadings)
	api.AddObject(r, "GET /devices/{uuid}/readings", "get-device-readings", "Get what a GPU has measured in the last hour", api.WithTarget(getDeviceReadings))
}

// readingTimeout limits the wait for a node, whose GPU driver may hang.
const readingTimeout = 5 * time.Second

// listReadings asks the nodes, since measurements aren't part of the state. Without a node in
// the query, nodes that don't respond are left out.
func listReadings(ctx context.Context, v *api.View, in *api.NodePaging) (*api.PageResponse[gpu.Reading], error) {
	nodes, err := v.SelectNodes(in.Node)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	var readings []*gpu.Reading
	_, err = askNodes(ctx, v, ids, readingTimeout, model.NodeService.Readings, func(node string, r gpu.Reading) {
		if d := v.Device(r.UUID); d != nil && d.Node == node { // ignore readings about the GPUs of other nodes
			// IdleRate is the hourly cost of an idle GPU. The server computes it and ignores the node's value.
			r.IdleRate = 0
			if !r.IdleSince.IsZero() {
				r.IdleRate = rateOf(v, d)
			}
			readings = append(readings, &r)
		}
	})
	if in.Node != "" && err != nil {
		return nil, err
	}
	slices.SortFunc(readings, func(x, y *gpu.Reading) int { return cmp.Compare(x.UUID, y.UUID) })
	return api.Paginate(v, "readings", &in.Paging, slices.Values(readings), func(x *gpu.Reading) string { return x.UUID })
}

// askNodes calls ask for all nodes concurrently, and calls add for each reading, one call at a time. It returns the
// nodes that don't answer, and the error of one of these nodes.
func askNodes[T any](ctx context.Context, v *api.View, nodes []string, timeout time.Duration,
	ask func(model.NodeService, context.Context) ([]T, error), add func(node string, reading T)) (unavailable []string, failure error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	unavailable = []string{}
	var mu sync.Mutex
	var requests sync.WaitGroup
	for _, node := range nodes {
		requests.Go(func() {
			var readings []T
			agent, err := v.Service.Cluster.Node(node)
			if err == nil {
				readings, err = ask(agent, ctx)
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				v.Log.Debug("a node doesn't report its readings", "node", node, "error", err)
				unavailable, failure = append(unavailable, node), err
			}
			for _, r := range readings {
				add(node, r)
			}
		})
	}
	requests.Wait()
	slices.Sort(unavailable)
	return unavailable, failure
}

// getDeviceReadings returns the last hour from the memory of the GPU's node.
func getDeviceReadings(ctx context.Context, v *api.View, d *gpu.Device, _ *deviceInput) (*model.ReadingHistory, error) {
	return readingHistory(ctx, v, d.Node, d.UUID)
}

// rateOf returns what the visible runs on a device pay for an hour of the device, in micro-USD.
func rateOf(v *api.View, d *gpu.Device) (rate int64) {
	if d.Problem().Severity.IsBroken() {
		return 0 // not charged
	}
	for _, h := range d.Holders {
		if run := v.Run(h.Run); run != nil && v.CanSee(run.Workspace) && len(run.Devices) > 0 {
			rate += run.Rate / int64(len(run.Devices))
		}
	}
	return rate
}

// runReadingsTimeout limits the wait for a node, which answers from its memory.
const runReadingsTimeout = 2 * time.Second

type runReadingsInput struct {
	api.Scope
	api.ReadOptions
}

// listRunReadings returns all readings at once, so that berth's web page can show them next to its list of instances.
func listRunReadings(ctx context.Context, v *api.View, in *runReadingsInput) (*model.RunReadings, error) {
	active, err := workspaceRows(v, in.Ref(), func(workspaceID, _ string) iter.Seq[*model.Run] { return v.ActiveRuns(workspaceID) })
	if err != nil {
		return nil, err
	}
	runs, nodes := []*model.Run{}, []string{}
	for run := range active {
		if run.Instance != "" && hasContainer(run) {
			runs, nodes = append(runs, run), append(nodes, run.Node)
		}
	}
	slices.Sort(nodes)
	readings := map[runOnNode]model.RunReading{}
	unavailable, _ := askNodes(ctx, v, slices.Compact(nodes), runReadingsTimeout, model.NodeService.RunReadings,
		func(node string, r model.RunReading) { readings[runOnNode{r.Run, node}] = r })
	body := &model.RunReadings{Items: []model.RunReading{}, UnavailableNodes: unavailable}
	for _, run := range runs {
		if r, ok := readings[runOnNode{run.ID, run.Node}]; ok {
			r.Instance = run.Instance
			body.Items = append(body.Items, r)
		}
	}
	return body, nil
}

// hasContainer reports whether a run has reached the phase "starting", and hasn't ended yet.
func hasContainer(run *model.Run) bool {
	return run != nil && !run.Phase.IsTerminal() && !run.Phase.CanBecome(model.PhaseStarting)
}

// runOnNode identifies a reading, so that a node can't report readings of other nodes' runs.
type runOnNode struct{ run, node string }

// getInstanceReadings returns the last hour from the memory of the run's node.
func getInstanceReadings(ctx context.Context, v *api.View, inst *model.Instance, _ *instanceInput) (*model.ReadingHistory, error) {
	run := v.Run(inst.Run)
	if !hasContainer(run) {
		return &model.ReadingHistory{Times: []int64{}, Values: model.ReadingSeries{}}, nil
	}
	return readingHistory(ctx, v, run.Node, run.ID)
}

// readingHistory returns the measurements of a run or a GPU of a node.
func readingHistory(ctx context.Context, v *api.View, node, id string) (*model.ReadingHistory, error) {
	agent, err := v.Service.Cluster.Node(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, runReadingsTimeout)
	defer cancel()
	history, err := agent.ReadingHistory(ctx, id)
	return &history, err
}
