package link

import (
	"context"
	"io"
	"net/http"
	"net/url"

	"berth/internal/stream"
	"berth/model"
)

// disks implements model.DiskService. Lists and streams aren't held in memory. The caller must limit their length,
// because only the caller knows the size of the volume.
type disks struct{ node *agent }

func (a *agent) Disks() model.DiskService { return disks{a} }

func (d disks) SendDisk(ctx context.Context, order string, base io.Reader, w io.Writer) error {
	return d.node.postBytes(ctx, pathSendDisk, url.Values{"order": {order}}, base, func(res *http.Response) error {
		return streamError(ctx, stream.CopyBody(w, res), "read the answer to "+pathSendDisk)
	})
}

func (d disks) ListReceived(ctx context.Context, file string, list io.Writer) error {
	return d.node.download(ctx, pathListReceived, file, list)
}

func (d disks) ReceiveDisk(ctx context.Context, file string, r io.Reader) error {
	return d.node.upload(ctx, pathReceiveDisk, url.Values{"file": {file}}, r, nil)
}

func (d disks) ReceiveStatus(ctx context.Context, file string) (model.ReceiveStatus, error) {
	return ask[model.ReceiveStatus](ctx, d.node, pathReceiveStatus, file)
}

func serveDisks(mux *http.ServeMux, agent model.NodeService) {
	mux.HandleFunc(pathSendDisk, func(w http.ResponseWriter, r *http.Request) {
		writeStream(w, r, func(answer io.Writer) error {
			return agent.Disks().SendDisk(r.Context(), r.URL.Query().Get("order"), r.Body, answer)
		})
	})
	mux.Handle(pathListReceived, handleDownload(func(ctx context.Context, file string, list io.Writer) error {
		return agent.Disks().ListReceived(ctx, file, list)
	}))
	mux.Handle(pathReceiveDisk, handleUpload(func(ctx context.Context, q url.Values, r io.Reader) (empty, error) {
		return empty{}, agent.Disks().ReceiveDisk(ctx, q.Get("file"), r)
	}))
	mux.Handle(pathReceiveStatus, Handle(func(ctx context.Context, file string) (model.ReceiveStatus, error) {
		return agent.Disks().ReceiveStatus(ctx, file)
	}))
}
