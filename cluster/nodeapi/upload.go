package nodeapi

import (
	"context"

	"berth/cluster/transfer"
	"berth/model"
	"berth/state"
)

// ReadUpload returns bytes of a run's upload, from an offset on. An upload is the archive of a directory that a user
// has sent for a new instance; the servers store the archive. The result is empty at the end. A node can read only the
// uploads of its own runs.
func (s *Server) ReadUpload(ctx context.Context, runID string, offset int64) ([]byte, error) {
	upload := s.uploadOf(s.cluster.View(), runID)
	if upload == nil { // another server may have sent the assignment, and this server may not know the run yet
		view, err := s.cluster.Consistent(ctx)
		if err != nil {
			return nil, err
		}
		if upload = s.uploadOf(view, runID); upload == nil {
			return nil, model.Errorf(model.CodeNotFound, "no upload found for run %.80q on this node", runID)
		}
	}
	return transfer.ReadUpload(ctx, s.cluster, upload, offset)
}

func (s *Server) uploadOf(view state.View, runID string) *model.Upload {
	run := view.Run(runID)
	if run == nil || run.Node != s.node {
		return nil
	}
	return run.Spec.Upload
}
