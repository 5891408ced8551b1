package native

import (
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

// explainInstance explains an instance's status. For a pending run, it includes the queue position and expected node.
func explainInstance(
	ctx context.Context, v *api.View, inst *model.Instance, _ *instanceInput,
) (*model.Explanation, error) {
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
		why.Phase = run.Phase
		why.Network = describeGangNetwork(v, run)
		if run.Phase == model.PhasePending && !run.AwaitsDependencies {
			if err := addPlacement(ctx, v, why, run); err != nil {
				return nil, err
			}
		}
	}

	addIdleGPUs(ctx, v, why)
	return why, nil
}

// addPlacement adds a pending run's queue position and expected placement.
func addPlacement(ctx context.Context, v *api.View, why *model.Explanation, run *model.Run) error {
	release, err := acquirePlanner(ctx, v)
	if err != nil {
		return err
	}
	defer release()

	if v.Forecaster != nil {
		why.Queue = v.Forecaster.QueueEntry(v.View, v.Now(), run, runNamer(v))
	}

	// v.Explain ignores the other queued runs, so its start time can't be trusted. If the run has to wait and the queue
	// forecast has a node for it, use the forecast's place and start time. Otherwise, show no start time.
	p := v.Explain(v.WithTime(v.Now()), run)
	q := why.Queue
	hasForecast := q != nil && q.Node != ""
	if hasForecast && !p.Fits {
		p.Expected = &model.ExpectedPlace{Place: model.Place{Node: q.Node, Devices: q.Devices}, StartsBy: q.StartsAt}
	} else if p.Expected != nil {
		p.Expected.StartsBy = time.Time{}
	}

	addPrice(v, run, &p)
	why.Placement = &p
	return nil
}

// runToExplain returns the ID of an instance's latest run. For an array, it returns the run of the next queued task.
func runToExplain(v *api.View, inst *model.Instance) string {
	if task := nextTask(v, inst); task != nil {
		return task.Run
	}
	return inst.Run
}

// describeGangNetwork describes the network within a gang, which is a job whose containers (ranks) start together. It
// returns nil if the run isn't part of a gang or isn't on a node.
func describeGangNetwork(v *api.View, run *model.Run) *model.GangNetwork {
	if len(run.Ranks) == 0 || !run.Phase.IsActive() {
		return nil
	}

	network := &model.GangNetwork{}
	nodes := map[string]bool{}
	multiNode := slices.ContainsFunc(run.Ranks, func(rank model.PlacedRank) bool { return rank.Node != run.Node })
	for _, rank := range run.Ranks {
		shown := model.RankAddress{Name: rank.Name, NodeName: rank.NodeName}
		if multiNode {
			shown.Address = rank.Address
		}

		// The node's facts only apply while it still has the address that the rank was placed with.
		node := v.Node(rank.Node)
		if multiNode && node != nil && node.Facts.GangAddress == rank.Address {
			shown.Interface = node.Facts.GangInterface
			problem := node.Facts.GangNetworkProblem().Message
			if problem != "" && !nodes[rank.Node] { // warn once per node
				network.Warnings = append(network.Warnings, rank.NodeName+": "+problem)
			}
		}

		network.Ranks = append(network.Ranks, shown)
		nodes[rank.Node] = true
	}

	if multiNode {
		network.Summary = fmt.Sprintf("VXLAN over UDP between %d nodes", len(nodes))
	} else {
		network.Summary = "single node (traffic between ranks stays local)"
	}
	if run.RDMA != "" {
		network.Summary += "; RDMA is also available over " + string(run.RDMA)
	}
	return network
}
