// Package uploadcopy keeps the uploads of instances available when a server is lost. An upload is the archive of a
// directory that a user has sent to one server. Each other server copies the archive, and readers take any copy.
package uploadcopy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/internal/retry"
	"berth/model"
	"berth/state"
)

// Cluster gives access to the state and to the agents, which store the archives.
type Cluster interface {
	View() state.View
	Node(id string) (model.NodeService, error)
}

const (
	// readTimeout limits the read of one chunk from one server: the connection to a host without power stays open.
	readTimeout = 30 * time.Second
	// agentInterval is how often a waiting copy checks whether the server has an agent.
	agentInterval = 10 * time.Second
	// passPause is the shortest time between two scans of the needed uploads.
	passPause = 200 * time.Millisecond
)

// Read returns at most model.MaxUploadChunk bytes of an archive from an offset on, from any server. The error has
// model.CodeNotFound if all servers that are still part of the cluster have answered, and none has the archive.
func Read(ctx context.Context, c Cluster, upload *model.Upload, offset int64) ([]byte, error) {
	failure := error(model.Errorf(model.CodeNotFound, "the uploaded files don't exist any more: upload them again, for a new instance"))
	for _, node := range sources(c.View(), upload) {
		data, err := readFrom(ctx, c, node.ID, upload.ID, offset)
		switch code := model.CodeOf(err); {
		case err == nil || code == model.CodeInvalid:
			return data, err
		case code != model.CodeNotFound && node.FencedAt.IsZero():
			failure = model.Errorf(model.CodeUnavailable, "only server %s may have the uploaded files, and it fails: %s", node.Name, model.ErrorOf(err).Message)
		}
	}
	return nil, failure
}

// Check returns the error of Read without transferring data.
func Check(ctx context.Context, c Cluster, upload *model.Upload) error {
	_, err := Read(ctx, c, upload, model.MaxUploadBytes) // beyond the end
	return err
}

// sources returns the servers in the order in which to ask them: reachable servers first, and among these the server that
// has received the upload.
func sources(view state.View, upload *model.Upload) (servers []*model.Node) {
	for node := range view.Nodes() {
		if node.Role == model.NodeServer {
			servers = append(servers, node)
		}
	}
	rank := func(n *model.Node) int {
		switch {
		case !n.Reachable:
			return 2
		case n.ID != upload.Node:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(servers, func(a, b *model.Node) int { return rank(a) - rank(b) })
	return servers
}

func readFrom(ctx context.Context, c Cluster, node, id string, offset int64) ([]byte, error) {
	agent, err := c.Node(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return agent.ReadUpload(ctx, id, offset)
}

// Copier copies the uploads that instances need to the agent of one server.
type Copier struct {
	Cluster Cluster
	NodeID  string
	Log     *slog.Logger
}

// Run copies each upload as soon as an instance needs the upload, until ctx ends, which is no error. Each copy has a
// goroutine: an agent stores the archives of a user one after another, so a user who sends an archive slowly would
// otherwise hold up the copies for all users.
func (c *Copier) Run(ctx context.Context) error {
	var copies sync.WaitGroup
	defer copies.Wait()
	var cancels map[string]context.CancelFunc // by the id of the upload
	for ctx.Err() == nil {
		view, obsolete := c.Cluster.View(), cancels
		cancels = map[string]context.CancelFunc{}
		for _, upload := range state.NeededUploads(view) {
			cancels[upload.ID] = obsolete[upload.ID]
			if cancels[upload.ID] == nil {
				var needed context.Context
				needed, cancels[upload.ID] = context.WithCancel(ctx)
				copies.Go(func() { c.copyUntilStored(needed, upload) })
			}
			delete(obsolete, upload.ID)
		}
		for _, cancel := range obsolete {
			cancel()
		}
		retry.Sleep(ctx, passPause, nil)
		_ = view.Wait(ctx, state.TopicInstances) // the next pass finds out what has changed
	}
	return nil
}

// copyUntilStored repeats a failed copy less and less often, because each try may transfer the whole archive.
func (c *Copier) copyUntilStored(ctx context.Context, upload *model.Upload) {
	for failures := 0; ctx.Err() == nil; {
		agent, err := c.Cluster.Node(c.NodeID)
		if err != nil { // the server has no agent, or the agent hasn't started yet
			retry.Sleep(ctx, agentInterval, nil)
			continue
		}
		if err = c.copy(ctx, agent, upload); err == nil || ctx.Err() != nil {
			return
		}
		failures++
		if failures == 1 {
			c.Log.Warn("an upload can't be copied to this server; it will be tried again", "upload", upload.ID, "error", err)
		}
		retry.Sleep(ctx, model.RestartDelay(failures), nil)
	}
}

// copy stores an upload on this server, unless a read beyond its end shows that the server has the upload already.
func (c *Copier) copy(ctx context.Context, agent model.NodeService, upload *model.Upload) error {
	if _, err := agent.ReadUpload(ctx, upload.ID, model.MaxUploadBytes); model.CodeOf(err) != model.CodeNotFound {
		return err
	}
	// The id of an upload has the form UPLOADER-CHECKSUM.
	uploader, _, _ := strings.Cut(upload.ID, "-")
	stored, err := agent.StoreUpload(ctx, uploader+"-", &reader{ctx: ctx, cluster: c.Cluster, upload: upload})
	if err == nil && stored.ID != upload.ID { // the id has the checksum
		return errors.New("the archive on the other server is damaged")
	}
	return err
}

// reader reads an archive from any server.
type reader struct {
	ctx     context.Context
	cluster Cluster
	upload  *model.Upload
	offset  int64
	data    []byte // received, and not read yet
}

func (r *reader) Read(p []byte) (n int, err error) {
	if len(r.data) == 0 {
		if r.data, err = Read(r.ctx, r.cluster, r.upload, r.offset); err != nil {
			return 0, err
		}
		if len(r.data) == 0 {
			return 0, io.EOF
		}
		r.offset += int64(len(r.data))
	}
	n = copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}
