package agent

import (
	"context"
	"slices"
	"time"

	"berth/model"
)

// Clients read a model's context length and other details from the list of models. The agent asks a service's server
// for that list and reports it to the cluster, so that listing models never has to wake or wait for a container.

const (
	// modelListInterval also limits how often a container can add entries to the cluster's log.
	modelListInterval = 5 * time.Minute
	modelListTimeout  = 10 * time.Second
	maxModelList      = 1 << 20 // in bytes
)

// modelsProgress tracks what the agent has learned about a service's models.
type modelsProgress struct {
	names    []string      // the service's models when the server was last asked
	nextAt   time.Duration // when to ask again, on the boot clock
	reported []model.ModelDetails
}

// needsModelList reports whether it's time to ask a service for its models.
func (in *input) needsModelList() bool {
	names := in.assignment.Spec.Models
	known := &in.progress.models
	return len(names) > 0 && (in.now >= known.nextAt || !slices.Equal(names, known.names))
}

// listModels returns the details of the service's models, or nil if the server has no usable list.
func (p *prober) listModels(ctx context.Context) []model.ModelDetails {
	ctx, cancel := context.WithTimeout(ctx, modelListTimeout)
	defer cancel()

	status, body, err := p.get(ctx, probeOrigin(p.assignment)+model.ModelListPath, maxModelList)
	if err != nil || !isSuccess(status) {
		return nil
	}

	details, err := model.ParseModelList(body, p.assignment.Spec.Models)
	if err != nil {
		return nil
	}
	return details
}

// reportModels reports the details that have changed. If details is nil, the cluster keeps what it has.
func (r *runner) reportModels(a *model.Assignment, details []model.ModelDetails, now time.Duration) {
	known := &r.progress.models
	known.names = a.Spec.Models
	known.nextAt = now + modelListInterval
	if details == nil {
		return
	}

	var changes []model.RunModelDetails
	for _, d := range details {
		if !slices.Contains(known.reported, d) {
			changes = append(changes, model.RunModelDetails{Run: a.Run, Epoch: a.Epoch, Details: d})
		}
	}

	known.reported = details
	if len(changes) > 0 {
		r.agent.reports.Add(model.Report{Models: changes})
	}
}
