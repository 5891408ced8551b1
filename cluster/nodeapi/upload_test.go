package nodeapi

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"berth/gpu"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// uploadAgent stores one upload.
type uploadAgent struct {
	model.NodeService
	blobs blobFunc // the answer of ReadBlob; nil: the name of the blob
}

func (uploadAgent) ReadUpload(_ context.Context, id string, offset int64) ([]byte, error) {
	return []byte(id)[offset:], nil
}

// Node implements Cluster.
func (c *fakeCluster) Node(id string) (model.NodeService, error) {
	return uploadAgent{blobs: c.blobs[id]}, nil
}

// TestUploads checks that only the node of a run can read the uploaded files, and that the archive is
// needed until the files are on the volume of the instance.
func TestUploads(t *testing.T) {
	tier.Invariant(t)
	c := newCluster(t, 1)
	upload := &model.Upload{ID: model.UploaderID("default", "ws-default", "alice") + strings.Repeat("0", 64), Size: 1, Node: testNode}
	cmd := createInstance("inst-0", nil)
	cmd.Spec.Upload, cmd.Spec.VolumePath, cmd.Spec.WorkDir, cmd.Resources.StorageMiB = upload, "/data", "/data/train", 64
	c.start(testNode, cmd, admin)
	s := c.server(testNode)
	data, err := s.ReadUpload(t.Context(), "run-inst-0", 2)
	if string(data) != upload.ID[2:] || err != nil {
		t.Errorf("%q, %v", data, err)
	}
	for _, err := range []error{readError(s, "none"), readError(c.server("node-2"), "run-inst-0")} {
		wantCode(t, err, model.CodeNotFound)
	}
	wantCode(t, c.server("node-2").ReadUploadChanges(t.Context(), "run-inst-0", nil, io.Discard), model.CodeNotFound)
	view := assignments(t, s, gpu.Epoch{})
	if !slices.Equal(view.Uploads, []string{upload.ID}) || view.Upsert[0].Spec.Upload == nil {
		t.Errorf("before the start, the node needs %v", view.Uploads)
	}
	c.report("run-inst-0", model.PhaseRunning)
	if view = assignments(t, s, view.At); len(view.Uploads) != 0 {
		t.Errorf("when the run is running, the node needs %v", view.Uploads)
	}
	c.report("run-inst-0", model.PhaseFailed)
	c.propose(&state.StartInstance{ID: "inst-0", Run: "again"}, admin)
	if next := c.View().Run("again"); next.Spec.Upload != nil || next.Spec.WorkDir != "/data/train" {
		t.Errorf("the next run has upload %v and working directory %q", next.Spec.Upload, next.Spec.WorkDir)
	}
}

// TestUploadAfterAFailedStart checks that the upload isn't unpacked again after a program has ended before it was
// ready: the user may have corrected the files on the disk.
func TestUploadAfterAFailedStart(t *testing.T) {
	c := newCluster(t, 1)
	cmd := createInstance("inst-0", nil)
	cmd.Spec.Upload = &model.Upload{ID: model.UploaderID("default", "ws-default", "alice") + strings.Repeat("0", 64), Size: 1, Node: testNode}
	cmd.Spec.VolumePath, cmd.Resources.StorageMiB = "/data", 64
	c.start(testNode, cmd, admin)
	exitCode := 1
	c.send(model.Report{Runs: []model.RunReport{{Run: "run-inst-0", Epoch: c.View().Run("run-inst-0").Epoch, Phase: model.PhaseFailed, ExitCode: &exitCode}}})
	c.propose(&state.StartInstance{ID: "inst-0", Run: "again"}, admin)
	if next := c.View().Run("again"); next.Spec.Upload != nil {
		t.Errorf("the next run unpacks the upload again")
	}
}

func readError(s *Server, run string) error {
	_, err := s.ReadUpload(context.Background(), run, 0)
	return err
}
