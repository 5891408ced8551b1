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

	// A planner works out where and when a run could start. The API has its own, so that API requests don't delay the
	// leader's placements.
	planner := scheduler.NewPlanner()
	c.Explain = explainRun
	c.DryRun = newDryRun(planner)
	c.DescribeWait = planner.DescribeWait
	c.Forecaster = planner
	c.CanMove = planner.CanMove

	return server.New(c)
}

// openAPI completes c with the daemon's components and sets d.API. addAddresses is Host.AddAddresses, and may be nil.
func (d *Daemon) openAPI(c api.Config, addAddresses func(*api.ClusterStatus)) (err error) {
	c.NodeID = d.config.NodeID
	c.Version = d.config.Version
	c.Log = d.config.Log
	c.Metrics = d.Metrics.Handler()
	c.Observe = d.Metrics.Observe
	c.ObserveServiceRequest = d.Metrics.ObserveServiceRequest
	c.LocalView = d.localView
	c.LocalLogs = d.Agent.LocalLogs
	if d.Server == nil { // this node is a worker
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

	// A server also handles the API requests that workers forward, and sends each run's inputs to its node.
	if d.Server != nil {
		d.Server.SetAPI(d.API.ForwardedHandler())
		d.Server.SetInputs(native.Inputs{Service: d.API.Service}.Write)
	}
	return nil
}

// apiCluster adapts a server's cluster.Cluster to the api.Cluster interface.
type apiCluster struct {
	*cluster.Cluster
	addAddresses func(*api.ClusterStatus) // adds the addresses that clients should use; may be nil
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

// explainRun returns where the scheduler would place run, or why it can't.
func explainRun(view state.View, run *model.Run) model.Placement {
	return toPlacement(view, scheduler.Explain(view, run))
}

// newDryRun returns the function that the API calls for a dry run, which reports where count copies of a run would be
// placed without starting them.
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
	if d.Reason != nil { // the run can't start now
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
