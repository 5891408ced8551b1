package nodeapi

import (
	"context"

	"berth/cluster/transfer"
	"berth/model"
	"berth/state"
)

// ReadUpload returns part of a run's upload, starting at offset, or no data at the end. An upload is an archive of the
// directory that a user sent for a new instance, and is stored on the servers. A node can read only the uploads of its
// own runs.
func (s *Server) ReadUpload(ctx context.Context, runID string, offset int64) ([]byte, error) {
	upload := s.uploadOf(s.cluster.View(), runID)
	if upload == nil {
		// The assignment may have come from another server, and this one may not know about the run yet.
		view, err := s.cluster.Consistent(ctx)
		if err != nil {
			return nil, err
		}
		upload = s.uploadOf(view, runID)
		if upload == nil {
			return nil, model.Errorf(model.CodeNotFound, "no upload found for run %.80q on this node", runID)
		}
	}
	return transfer.ReadUpload(ctx, s.cluster, upload, offset)
}

// uploadOf returns a run's upload, or nil if it has none or isn't assigned to this node.
func (s *Server) uploadOf(view state.View, runID string) *model.Upload {
	run := view.Run(runID)
	if run == nil || run.Node != s.node {
		return nil
	}
	return run.Spec.Upload
}
