package daemon

import (
	"berth/api"
	"berth/api/dialects"
	"berth/api/native"
	"berth/api/server"
	"berth/cluster"
	"berth/model"
	"berth/scheduler"
	"berth/state"
	"berth/web"
)

// NewAPI returns berth's API, along with the web UI and the dialects (other products' APIs that berth implements).
// The API packages don't import the scheduler, so NewAPI supplies the functions for explanations, dry runs and
// expected start times.
func NewAPI(c api.Config) (*server.API, error) {
	c.Log = ComponentLog(c.Log, "api")
	c.Dialects = dialects.All()
	c.UI = web.Handler()

	// This planner is separate from the leader's, so that requests don't delay placements.
	planner := scheduler.NewPlanner()
	c.Explain = explainRun
	c.DryRun = newDryRun(planner)
	c.DescribeWait = planner.DescribeWait
	c.Forecaster = planner
	c.CanMove = planner.CanMove

	return server.New(c)
}

func (d *Daemon) openAPI(c api.Config, addAddresses func(*api.ClusterStatus)) (err error) {
	c.NodeID = d.config.NodeID
	c.Version = d.config.Version
	c.Log = d.config.Log
	c.Metrics = d.Metrics.Handler()
	c.Observe = d.Metrics.Observe
	c.ObserveServiceRequest = d.Metrics.ObserveServiceRequest
	c.LocalView = d.localView
	c.LocalLogs = d.Agent.LocalLogs
	if d.Server == nil {
		c.WorkerStatus = d.workerOverview
		c.ServerTransport = d.worker.APITransport
	} else {
		c.Cluster = apiCluster{d.Server, addAddresses}
		c.GPUHistory = d.gpuHistory
		c.Sender = d.sender
	}

	d.API, err = NewAPI(c)
	if err != nil {
		return err
	}

	if d.Server != nil {
		d.Server.SetAPI(d.API.ForwardedHandler())
		d.Server.SetInputs(native.Inputs{Service: d.API.Service}.Write)
	}
	return nil
}

// apiCluster implements api.Cluster.
type apiCluster struct {
	*cluster.Cluster
	addAddresses func(*api.ClusterStatus)
}

func (c apiCluster) Status() api.ClusterStatus {
	s := c.Cluster.Status()
	out := api.ClusterStatus{Leader: s.Leader, Term: s.Term, Age: s.SinceLeader}
	if c.addAddresses != nil {
		c.addAddresses(&out)
	}
	if s.Leader == "" {
		out.LeaderProblem = c.ExplainNoLeader()
	}
	return out
}

func explainRun(view state.View, run *model.Run) model.Placement {
	return toPlacement(view, scheduler.Explain(view, run))
}

func newDryRun(p *scheduler.Planner) func(state.View, *model.Run, int) []model.Placement {
	return func(view state.View, run *model.Run, count int) (out []model.Placement) {
		for _, d := range p.DryRun(view, scheduler.RequestForRun(view, run), count) {
			out = append(out, toPlacement(view, d))
		}
		return out
	}
}

// toPlacement converts a scheduler decision to the form that the API returns.
func toPlacement(view state.View, d scheduler.Decision) model.Placement {
	if d.Reason != nil {
		return model.Placement{
			Reason:     string(d.Reason.Code),
			Message:    d.Reason.Message,
			Impossible: d.Reason.Final(),
			Expected:   d.Expected,
		}
	}

	out := model.Placement{Fits: true, Node: d.Node, Devices: d.Devices, Message: "can start now"}
	if n := view.Node(d.Node); n != nil {
		out.Message = "can start now on " + n.Name
	}
	return out
}
