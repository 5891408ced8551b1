package nodeapi

import (
	"context"
	"io"
	"net/http"

	"berth/cluster/link"
	"berth/model"
	"berth/state"
)

// InputsFunc writes a run's inputs to w as a tar archive. The inputs are the results of the jobs that the run depends
// on.
type InputsFunc func(ctx context.Context, view state.View, run *model.Run, w io.Writer) error

// ReadInputs writes a run's inputs to w. A node can read only the inputs of its own runs, and only before they start.
func (s *Server) ReadInputs(ctx context.Context, runID string, w io.Writer) error {
	// The assignment may have come from another server, so catch up with the leader first.
	view, err := s.cluster.Consistent(ctx)
	if err != nil {
		return err
	}

	run := view.Run(runID)
	if run == nil || run.Node != s.node || !canStart(run) {
		return model.Errorf(model.CodeNotFound, "run %.80q isn't waiting to start on this node", runID)
	}
	return s.WriteInputs(ctx, view, run, w)
}

// DownloadInputs calls Server.ReadInputs on the server that the HTTP client is connected to.
func DownloadInputs(ctx context.Context, server *http.Client, runID string, w io.Writer) error {
	return link.Download(ctx, server, pathInputs, runID, w)
}
