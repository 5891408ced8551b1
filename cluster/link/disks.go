package link

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"berth/model"
	"berth/model/stream"
)

// disks implements model.DiskService. Lists and streams aren't held in memory. The caller must limit their length,
// because only the caller knows the size of the volume.
type disks struct{ node *agent }

func (a *agent) Disks() model.DiskService { return disks{a} }

func (d disks) SendDisk(ctx context.Context, order string, base io.Reader, w io.Writer) error {
	return d.node.postBytes(ctx, pathSendDisk, url.Values{"order": {order}}, base, func(res *http.Response) error {
		return streamError(ctx, stream.CopyBody(w, res), "read response from "+pathSendDisk)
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
	mux.Handle(pathSendDisk, allowLateReads(func(w http.ResponseWriter, r *http.Request) {
		writeStream(w, r, func(answer io.Writer) error {
			return agent.Disks().SendDisk(r.Context(), r.URL.Query().Get("order"), r.Body, answer)
		})
	}))

	mux.Handle(pathListReceived, HandleDownload(func(ctx context.Context, file string, list io.Writer) error {
		return agent.Disks().ListReceived(ctx, file, list)
	}))

	mux.Handle(pathReceiveDisk, allowLateReads(handleUpload(func(ctx context.Context, q url.Values, r io.Reader) (empty, error) {
		return empty{}, agent.Disks().ReceiveDisk(ctx, q.Get("file"), r)
	})))

	mux.Handle(pathReceiveStatus, Handle(func(ctx context.Context, file string) (model.ReceiveStatus, error) {
		return agent.Disks().ReceiveStatus(ctx, file)
	}))
}

// allowLateReads is for handlers that leave behind a goroutine which reads the body. http.Server forbids such a read.
func allowLateReads(handle http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		conn := http.NewResponseController(w)
		body := &guardedBody{r.Body, make(chan struct{}, 1)}
		_ = conn.EnableFullDuplex()           // HTTP/1 always supports full duplex
		w.Header().Set("Connection", "close") // the rest of the body must not be taken for the next request
		r = r.WithContext(r.Context())
		r.Body = body
		handle(w, r)
		_ = conn.SetReadDeadline(time.Now()) // ends a blocked read; fails if the connection is closed
		body.inUse <- struct{}{}
	}
}

// guardedBody is the body of a request that can be taken away from its only reader.
type guardedBody struct {
	io.ReadCloser
	inUse chan struct{} // full during a read, and for good after the handler
}

func (b *guardedBody) Read(p []byte) (int, error) {
	select {
	case b.inUse <- struct{}{}:
		defer func() { <-b.inUse }()
		return b.ReadCloser.Read(p)
	default:
		return 0, http.ErrBodyReadAfterClose
	}
}
