package nodeapi

import (
	"context"
	"io"
	"net/http"

	"berth/cluster/link"
	"berth/model"
	"berth/state"
)

// InputsFunc writes the inputs of a run to w as a tar archive. The inputs are the results of the jobs that the run has
// waited for.
type InputsFunc func(ctx context.Context, view state.View, run *model.Run, w io.Writer) error

// ReadInputs writes the inputs of a run to w. A node can read only the inputs of its own runs, and only before their start.
func (s *Server) ReadInputs(ctx context.Context, runID string, w io.Writer) error {
	view, err := s.cluster.Consistent(ctx) // another server may have sent the assignment
	if err != nil {
		return err
	}
	run := view.Run(runID)
	if run == nil || run.Node != s.node || !canStart(run) {
		return model.Errorf(model.CodeNotFound, "run %.80q isn't waiting to start on this node", runID)
	}
	return s.WriteInputs(ctx, view, run, w)
}

// DownloadInputs calls Server.ReadInputs on the server behind a client.
func DownloadInputs(ctx context.Context, server *http.Client, runID string, w io.Writer) error {
	return link.Download(ctx, server, pathInputs, runID, w)
}
