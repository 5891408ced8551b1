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

// disks implements model.DiskService for another node, so that a server can move or back up that node's volumes. A node
// sends a volume only if it has a model.SendInstruction, which is identified by its ID. It receives one only if it has
// a model.ReceiveInstruction, which is identified by its file name.
//
// Chunk lists and disk contents are streamed rather than held in memory. The caller must limit their length, because
// only the caller knows the size of the volume.
type disks struct{ node *agent }

func (a *agent) Disks() model.DiskService { return disks{a} }

func (d disks) SendDisk(ctx context.Context, instructionID string, base io.Reader, w io.Writer) error {
	query := url.Values{"order": {instructionID}}
	return d.node.postBytes(ctx, pathSendDisk, query, base, func(res *http.Response) error {
		err := stream.CopyBody(w, res)
		return streamError(ctx, err, "read response from "+pathSendDisk)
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

// serveDisks registers the handlers for the requests that disks makes.
func serveDisks(mux *http.ServeMux, agent model.NodeService) {
	mux.Handle(pathSendDisk, allowLateReads(func(w http.ResponseWriter, r *http.Request) {
		writeStream(w, r, func(response io.Writer) error {
			instructionID := r.URL.Query().Get("order")
			return agent.Disks().SendDisk(r.Context(), instructionID, r.Body, response)
		})
	}))

	mux.Handle(pathListReceived, HandleDownload(func(ctx context.Context, file string, list io.Writer) error {
		return agent.Disks().ListReceived(ctx, file, list)
	}))

	receive := handleUpload(func(ctx context.Context, q url.Values, r io.Reader) (empty, error) {
		return empty{}, agent.Disks().ReceiveDisk(ctx, q.Get("file"), r)
	})
	mux.Handle(pathReceiveDisk, allowLateReads(receive))

	mux.Handle(pathReceiveStatus, Handle(func(ctx context.Context, file string) (model.ReceiveStatus, error) {
		return agent.Disks().ReceiveStatus(ctx, file)
	}))
}

// allowLateReads wraps a handler that may return while one of its goroutines is still reading the request body, which
// http.Server forbids. Such reads fail safely instead.
func allowLateReads(handle http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		conn := http.NewResponseController(w)
		_ = conn.EnableFullDuplex()           // HTTP/1 always supports full duplex
		w.Header().Set("Connection", "close") // unread body bytes must not be parsed as the next request

		body := &guardedBody{ReadCloser: r.Body, inUse: make(chan struct{}, 1)}
		r = r.WithContext(r.Context()) // copy the request, to leave the server's own Body alone
		r.Body = body
		handle(w, r)

		// Interrupt any blocked read, wait for it to return, and lock out later ones.
		_ = conn.SetReadDeadline(time.Now()) // fails if the connection is already closed
		body.inUse <- struct{}{}
	}
}

// guardedBody is a request body that can be taken away from its reader. It supports only one reader.
type guardedBody struct {
	io.ReadCloser
	inUse chan struct{} // a lock, held during each read and forever once the handler returns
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
