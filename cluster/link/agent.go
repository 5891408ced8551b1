package link

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"berth/gpu"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/listing"
	"berth/model/oci"
	"berth/model/stream"
)

// Agent returns the agent of the node at the other end of a session. The node must answer with
// ServeAgent. Errors of the connection are as with Call.
func Agent(s *Session, t *Transfers) model.NodeService {
	return &agent{s.Client(), t.Client(), s.Done()}
}

type agent struct {
	http        *http.Client // for questions and interactive streams, which fail with their session
	bulk        *http.Client // for all steps of a transfer
	sessionDone <-chan struct{}
}

func (a *agent) ImportImage(ctx context.Context, archive io.Reader, name string, needed ...string) (images []model.NodeImage, err error) {
	err = a.upload(ctx, pathImport, url.Values{"name": {name}, "needed": needed}, archive, &images)
	return images, err
}

func (a *agent) SaveImage(ctx context.Context, order model.SaveOrder) (image model.SavedImage, err error) {
	err = CallNode(ctx, a.bulk, pathSave, saveRequest{order, toWire(order.Base)}, &image)
	return image, err
}

func (a *agent) PublishImage(ctx context.Context, reference, name string, needed ...string) (model.NodeImage, error) {
	return ask[model.NodeImage](ctx, a, pathPublish, publishRequest{reference, name, needed})
}

func (a *agent) FindSecrets(ctx context.Context, order model.SecretSearch) ([]secretscan.Finding, error) {
	return ask[[]secretscan.Finding](ctx, a, pathFindSecrets, order)
}

func (a *agent) CopyTo(ctx context.Context, run, dir string, r io.Reader) error {
	return a.upload(ctx, pathCopyTo, url.Values{"run": {run}, "dir": {dir}}, r, &empty{})
}

// upload sends bytes as the reader returns them. After upload has returned, no further Read
// begins; upload doesn't wait for a Read that has begun.
func (a *agent) upload(ctx context.Context, path string, query url.Values, from io.Reader, out any) error {
	return a.postBytes(ctx, path, query, from, func(res *http.Response) error { return readAnswer(ctx, res, path, maxAgentBytes, out) })
}

// postBytes is upload with a function that reads the answer.
func (a *agent) postBytes(ctx context.Context, path string, query url.Values, from io.Reader, read func(*http.Response) error) error {
	body := &errorRecorder{from: from}
	defer body.closed.Store(true)
	res, err := post(ctx, a.bulk, path+"?"+query.Encode(), bytesType, body)
	if failed := body.err.Load(); failed != nil && err != nil && ctx.Err() == nil {
		return *failed
	}
	if err != nil {
		return err
	}
	defer res.Body.Close()
	return read(res)
}

// ask is CallNode with the answer as its result.
func ask[Out any](ctx context.Context, a *agent, path string, in any) (out Out, err error) {
	err = CallNode(ctx, a.http, path, in, &out)
	return out, err
}

// errorRecorder stores the first error of a reader except io.EOF, so that errors of reading and of writing can
// be distinguished.
type errorRecorder struct {
	from   io.Reader
	err    atomic.Pointer[error]
	closed atomic.Bool // no further Read
}

func (r *errorRecorder) Read(p []byte) (int, error) {
	if r.closed.Load() {
		return 0, io.ErrClosedPipe
	}
	n, err := r.from.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err.CompareAndSwap(nil, &err)
	}
	return n, err
}

func (a *agent) PullImage(ctx context.Context, image model.ImageSource, progress func(oci.PullProgress)) (model.NodeImage, error) {
	res, err := postJSON(ctx, a.bulk, pathPull, toWire(image))
	if err != nil {
		return model.NodeImage{}, err
	}
	defer res.Body.Close()
	pulled, err := stream.ReadPull(res, progress)
	if err != nil {
		return model.NodeImage{}, streamError(ctx, err, "pull "+image.Reference)
	}
	return *pulled, nil
}

// streamError converts the error of a broken or canceled stream into ErrBroken. what names the request.
func streamError(ctx context.Context, err error, what string) error {
	if err == nil || ctx.Err() == nil && !errors.Is(err, stream.ErrBroken) {
		return err
	}
	return newUnavailable(ErrBroken, rootCause(ctx, err), what)
}

func (a *agent) ResolveImage(ctx context.Context, image model.ImageSource) (string, error) {
	return ask[string](ctx, a, pathResolve, toWire(image))
}

func (a *agent) RemoveImage(ctx context.Context, reference string, needed ...string) error {
	return CallNode(ctx, a.http, pathRemove, removeRequest{reference, needed}, nil)
}

// pullingTimeout limits a request whose answer is only shown to people.
const pullingTimeout = 2 * time.Second

func (a *agent) Pulling(run string) (oci.PullProgress, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), pullingTimeout)
	defer cancel()
	answer, err := ask[pullingAnswer](ctx, a, pathPulling, run)
	return answer.Progress, answer.Pulling && err == nil
}

func (a *agent) CheckGPUHealth(ctx context.Context, request model.HealthCheckRequest) ([]model.DeviceHealthCheck, error) {
	return ask[[]model.DeviceHealthCheck](ctx, a, pathHealthCheck, request)
}

func (a *agent) Samples(ctx context.Context) ([]gpu.Sample, error) {
	return ask[[]gpu.Sample](ctx, a, pathSamples, empty{})
}

func (a *agent) Warnings(ctx context.Context) ([]model.StatusWarning, error) {
	return ask[[]model.StatusWarning](ctx, a, pathWarnings, empty{})
}

func (a *agent) RunSamples(ctx context.Context) ([]model.RunSample, error) {
	return ask[[]model.RunSample](ctx, a, pathRunSamples, empty{})
}

func (a *agent) MetricsHistory(ctx context.Context, id string) (model.MetricsHistory, error) {
	return ask[model.MetricsHistory](ctx, a, pathHistory, id)
}

func (a *agent) RunMetrics(ctx context.Context, request jobmetrics.Request) ([]jobmetrics.Summary, error) {
	return ask[[]jobmetrics.Summary](ctx, a, pathRunMetrics, request)
}

func (a *agent) Logs(ctx context.Context, run string, spec model.LogSpec, w io.Writer) error {
	if spec.Follow {
		return Download(ctx, a.http, pathLogs, logsRequest{run, spec}, w)
	}
	return a.download(ctx, pathLogs, logsRequest{run, spec}, w)
}

func (a *agent) OpenDisk(ctx context.Context, disk model.StoredDisk) (id string, err error) {
	err = CallNode(ctx, a.bulk, pathOpenDisk, disk, &id)
	return id, err
}

func (a *agent) StoreUpload(ctx context.Context, uploader string, archive io.Reader) (u model.Upload, err error) {
	err = a.upload(ctx, pathStoreUpload, url.Values{"prefix": {uploader}}, archive, &u)
	return u, err
}

func (a *agent) ListUploadChunks(ctx context.Context, uploader, name string) (chunks []string, err error) {
	err = call(ctx, a.bulk, pathListChunks, maxChunksAnswer, chunksRequest{uploader, name}, &chunks)
	return chunks, err
}

func (a *agent) ReadUpload(ctx context.Context, id string, offset int64) (data []byte, err error) {
	err = CallNode(ctx, a.bulk, pathReadUpload, uploadRequest{id, offset}, (*RawBytes)(&data))
	return data, err
}

func (a *agent) ReadBlob(ctx context.Context, blob oci.Blob, offset int64) (part oci.BlobPart, err error) {
	err = call(ctx, a.bulk, pathBlob, oci.MaxBlobAnswer, blobRequest{blob, offset}, &part)
	return part, err
}

func (a *agent) CopyFrom(ctx context.Context, run, path string, w io.Writer) error {
	return a.download(ctx, pathCopyFrom, pathRequest{run, path}, w)
}

func (a *agent) ListFiles(ctx context.Context, run, path string) (*listing.Listing, error) {
	l, err := ask[listing.Listing](ctx, a, pathList, pathRequest{run, path})
	return &l, err
}

func (a *agent) download(ctx context.Context, path string, in any, w io.Writer) error {
	return Download(ctx, a.bulk, path, in, w)
}

// Download is Call for a path of HandleDownload: it writes the bytes of the answer to w.
func Download(ctx context.Context, c *http.Client, path string, in any, w io.Writer) error {
	res, err := postJSON(ctx, c, path, in)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	return streamError(ctx, stream.CopyBody(w, res), "read response from "+path)
}
