package nodeapi

import (
	"bufio"
	"context"
	"io"
	"net/http"

	"berth/cluster/link"
	"berth/cluster/transfer"
	"berth/internal/chunked"
	"berth/model"
	"berth/state"
)

// maxChangesRequestBytes is enough for a changesRequest with chunked.MaxIndexed hashes, each in hex and quoted.
const maxChangesRequestBytes = int64(MaxQuestionBytes + chunked.MaxIndexed*(64+len(`"",`)))

// changesRequest holds the arguments of ReadUploadChanges.
type changesRequest struct {
	Run   string   `json:"run"`
	Known []string `json:"known"`
}

// ReadUpload returns part of a run's upload, starting at offset, or no data at the end. An upload is an archive of the
// directory that a user sent for a new instance, and is stored on the servers. A node can read only the uploads of its
// own runs.
func (s *Server) ReadUpload(ctx context.Context, runID string, offset int64) ([]byte, error) {
	upload, err := s.findUpload(ctx, runID)
	if err != nil {
		return nil, err
	}
	return transfer.ReadUpload(ctx, s.cluster, upload, offset)
}

// ReadUploadChanges writes a run's upload to w, with references in place of the chunks that the node already has. It
// reads no other archive, so the answer reveals nothing that ReadUpload doesn't.
func (s *Server) ReadUploadChanges(ctx context.Context, runID string, known []string, w io.Writer) error {
	upload, err := s.findUpload(ctx, runID)
	if err != nil {
		return err
	}

	// References are tiny, so send many in one write.
	out := bufio.NewWriter(w)
	if err := chunked.Reduce(out, transfer.OpenUpload(ctx, s.cluster, upload), known); err != nil {
		return err
	}
	return out.Flush()
}

// DownloadUploadChanges calls Server.ReadUploadChanges on the server that the HTTP client is connected to.
func DownloadUploadChanges(ctx context.Context, server *http.Client, runID string, known []string, w io.Writer) error {
	return link.Download(ctx, server, pathUploadChanges, changesRequest{runID, known}, w)
}

// findUpload returns the upload of one of this node's runs.
func (s *Server) findUpload(ctx context.Context, runID string) (*model.Upload, error) {
	if upload := s.uploadOf(s.cluster.View(), runID); upload != nil {
		return upload, nil
	}

	// The assignment may have come from another server, and this one may not know about the run yet.
	view, err := s.cluster.Consistent(ctx)
	if err != nil {
		return nil, err
	}
	if upload := s.uploadOf(view, runID); upload != nil {
		return upload, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "no upload found for run %.80q on this node", runID)
}

// uploadOf returns a run's upload, or nil if it has none or isn't assigned to this node.
func (s *Server) uploadOf(view state.View, runID string) *model.Upload {
	run := view.Run(runID)
	if run == nil || run.Node != s.node {
		return nil
	}
	return run.Spec.Upload
}
