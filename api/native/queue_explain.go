package native

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"berth/api"
	"berth/model"
)

func registerExplain(r *api.Router) {
	api.AddObject(r, "GET /instances/{id}/explain", "explain-instance",
		"Explain an instance's status and where its pending run would be scheduled", api.WithTarget(explainInstance))
}

// explainInstance says why an instance has its status. For a waiting run, the answer also has the
// position in the queue and the expected node.
func explainInstance(ctx context.Context, v *api.View, inst *model.Instance, _ *instanceInput) (*model.Explanation, error) {
	inst = presentWithPrice(v, inst)
	why := &model.Explanation{
		Instance:  inst.ID,
		Workspace: inst.Workspace,
		Name:      inst.Name,
		Owner:     inst.Owner,
		Status:    inst.Status,
		Reason:    inst.Reason,
		Message:   inst.Message,
		Since:     inst.Since,
		Run:       inst.Run,
		Price:     inst.Price,
		InTheWay:  inst.InTheWay,
		After:     inst.After,
		Warnings:  inst.Warnings,
		Borrowed:  inst.Borrowed,
	}

	if run := v.Run(runToExplain(v, inst)); run != nil {
		why.Phase, why.Network = run.Phase, describeGangNetwork(v, run)
		if run.Phase == model.PhasePending && !run.AwaitsDependencies {
			if err := addPlacement(ctx, v, why, run); err != nil {
				return nil, err
			}
		}
	}

	addIdleGPUs(ctx, v, why)
	return why, nil
}

// addPlacement adds the position in the queue and the expected place of a pending run.
func addPlacement(ctx context.Context, v *api.View, why *model.Explanation, run *model.Run) error {
	release, err := acquirePlanner(ctx, v)
	if err != nil {
		return err
	}
	defer release()

	if v.Forecaster != nil {
		why.Queue = v.Forecaster.QueueEntry(v.View, v.Now(), run, runNamer(v))
	}

	p := v.Explain(v.WithTime(v.Now()), run)
	if q := why.Queue; q != nil && q.Node != "" && !p.Fits { // the expected start comes only from the forecast of the queue
		p.Expected = &model.ExpectedPlace{Place: model.Place{Node: q.Node, Devices: q.Devices}, StartsBy: q.StartsAt}
	} else if p.Expected != nil {
		p.Expected.StartsBy = time.Time{}
	}

	addPrice(v, run, &p)
	why.Placement = &p
	return nil
}

// runToExplain returns the id of the latest run of an instance. For an array, the result is the run of nextTask.
func runToExplain(v *api.View, inst *model.Instance) string {
	return cmp.Or(nextTask(v, inst), inst).Run
}

// describeGangNetwork returns the network between the ranks of a gang (a job whose containers start together); nil:
// the run is in no gang, or isn't on a node.
func describeGangNetwork(v *api.View, run *model.Run) *model.GangNetwork {
	if len(run.Ranks) == 0 || !run.Phase.IsActive() {
		return nil
	}

	network := &model.GangNetwork{}
	hosts := map[string]bool{}
	onOneHost := !slices.ContainsFunc(run.Ranks, func(m model.PlacedRank) bool { return m.Node != run.Node })
	for _, m := range run.Ranks {
		shown := model.RankAddress{Name: m.Name, NodeName: m.NodeName}
		if !onOneHost {
			shown.Address = m.Address
		}

		if node := v.Node(m.Node); node != nil && !onOneHost && node.Facts.GangAddress == m.Address {
			shown.Interface = node.Facts.GangInterface
			if problem := node.Facts.GangNetworkProblem().Message; problem != "" && !hosts[m.Node] {
				network.Warnings = append(network.Warnings, m.NodeName+": "+problem)
			}
		}

		network.Ranks = append(network.Ranks, shown)
		hosts[m.Node] = true
	}

	network.Summary = fmt.Sprintf("VXLAN over UDP between %d nodes", len(hosts))
	if onOneHost {
		network.Summary = "single node (traffic between ranks stays local)"
	}
	if run.RDMA != "" {
		network.Summary += "; RDMA is also available over " + string(run.RDMA)
	}
	return network
}
