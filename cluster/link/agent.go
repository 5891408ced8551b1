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

// Agent returns a client for the agent (the service that manages a node's containers, images and disks) at the other
// end of a session. That node must be running ServeAgent. Connection errors are the same as for Call.
func Agent(s *Session, t *Transfers) model.NodeService {
	return &agent{http: s.Client(), bulk: t.Client(), sessionDone: s.Done()}
}

// agent implements model.NodeService, which documents its methods, by sending HTTP requests to another node.
type agent struct {
	http        *http.Client // for small requests and interactive streams, which fail when their session ends
	bulk        *http.Client // for all requests that are part of a transfer, which can continue in the next session
	sessionDone <-chan struct{}
}

func (a *agent) ImportImage(
	ctx context.Context, archive io.Reader, name string, needed ...string,
) (images []model.NodeImage, err error) {
	err = a.upload(ctx, pathImport, url.Values{"name": {name}, "needed": needed}, archive, &images)
	return images, err
}

func (a *agent) SaveImage(ctx context.Context, instruction model.SaveInstruction) (image model.SavedImage, err error) {
	err = CallNode(ctx, a.bulk, pathSave, saveRequest{instruction, toWire(instruction.Base)}, &image)
	return image, err
}

func (a *agent) SpaceForSave(ctx context.Context, request oci.SpaceRequest) (oci.Space, error) {
	return ask[oci.Space](ctx, a, pathSaveSpace, request)
}

func (a *agent) PublishImage(ctx context.Context, reference, name string, needed ...string) (model.NodeImage, error) {
	return ask[model.NodeImage](ctx, a, pathPublish, publishRequest{reference, name, needed})
}

func (a *agent) FindSecrets(ctx context.Context, search model.SecretSearch) ([]secretscan.Finding, error) {
	return ask[[]secretscan.Finding](ctx, a, pathFindSecrets, search)
}

func (a *agent) CopyTo(ctx context.Context, run, dir string, r io.Reader) (notice string, err error) {
	var response copyToResponse
	err = a.upload(ctx, pathCopyTo, url.Values{"run": {run}, "dir": {dir}}, r, &response)
	return response.Notice, err
}

// upload streams src to the agent, and decodes the response into out. No new Read of src starts after upload returns,
// but upload doesn't wait for one that's in progress.
func (a *agent) upload(ctx context.Context, path string, query url.Values, src io.Reader, out any) error {
	return a.postBytes(ctx, path, query, src, func(res *http.Response) error {
		return readResponse(ctx, res, path, maxAgentBytes, out)
	})
}

// postBytes is like upload, but calls read to handle the response.
func (a *agent) postBytes(
	ctx context.Context, path string, query url.Values, src io.Reader, read func(*http.Response) error,
) error {
	body := &errorRecorder{from: src}
	defer body.closed.Store(true)

	res, err := post(ctx, a.bulk, path+"?"+query.Encode(), bytesType, body)
	if err != nil {
		// If the caller's reader failed, report that rather than the broken request that it caused.
		if readErr := body.err.Load(); readErr != nil && ctx.Err() == nil {
			return *readErr
		}
		return err
	}
	defer res.Body.Close()
	return read(res)
}

// ask makes a small request with CallNode, and returns the decoded response.
func ask[Out any](ctx context.Context, a *agent, path string, in any) (out Out, err error) {
	err = CallNode(ctx, a.http, path, in, &out)
	return out, err
}

// errorRecorder remembers a reader's first error other than io.EOF, so that a failure to read the request body can be
// told apart from a failure to send it.
type errorRecorder struct {
	from   io.Reader
	err    atomic.Pointer[error]
	closed atomic.Bool // once set, every Read fails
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

func (a *agent) PullImage(
	ctx context.Context, image model.ImageSource, progress func(oci.PullProgress),
) (model.NodeImage, error) {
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

// streamError converts the error from a broken or canceled stream to ErrBroken, and returns any other error as is.
// what describes the request.
func streamError(ctx context.Context, err error, what string) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil || errors.Is(err, stream.ErrBroken) {
		return newUnavailable(ErrBroken, rootCause(ctx, err), what)
	}
	return err
}

func (a *agent) ResolveImage(ctx context.Context, image model.ImageSource) (string, error) {
	return ask[string](ctx, a, pathResolve, toWire(image))
}

func (a *agent) RemoveImage(ctx context.Context, reference string, needed ...string) error {
	return CallNode(ctx, a.http, pathRemove, removeRequest{reference, needed}, nil)
}

// pullingTimeout is short because pull progress is only for display.
const pullingTimeout = 2 * time.Second

func (a *agent) Pulling(run string) (oci.PullProgress, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), pullingTimeout)
	defer cancel()
	answer, err := ask[pullingResponse](ctx, a, pathPulling, run)
	return answer.Progress, answer.Pulling && err == nil
}

func (a *agent) CheckGPUHealth(
	ctx context.Context, request model.HealthCheckRequest,
) ([]model.DeviceHealthCheck, error) {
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

// maxDiskFilesResponse is enough for a million volumes and logs.
const maxDiskFilesResponse = 64 << 20

func (a *agent) DiskFiles(ctx context.Context) (files model.DiskFiles, err error) {
	err = call(ctx, a.bulk, pathDiskFiles, maxDiskFilesResponse, empty{}, &files)
	return files, err
}

func (a *agent) RunMetrics(ctx context.Context, request jobmetrics.Request) ([]jobmetrics.Summary, error) {
	return ask[[]jobmetrics.Summary](ctx, a, pathRunMetrics, request)
}

func (a *agent) Logs(ctx context.Context, run string, spec model.LogSpec, w io.Writer) error {
	// Following a log is an interactive stream, while fetching one is a bulk transfer.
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
	err = call(ctx, a.bulk, pathListChunks, maxChunksResponse, chunksRequest{uploader, name}, &chunks)
	return chunks, err
}

func (a *agent) ReadUpload(ctx context.Context, id string, offset int64) (data []byte, err error) {
	err = CallNode(ctx, a.bulk, pathReadUpload, uploadRequest{id, offset}, (*RawBytes)(&data))
	return data, err
}

func (a *agent) ReadBlob(ctx context.Context, blob oci.Blob, offset int64) (part oci.BlobPart, err error) {
	err = call(ctx, a.bulk, pathBlob, oci.MaxBlobResponse, blobRequest{blob, offset}, &part)
	return part, err
}

func (a *agent) CopyFrom(ctx context.Context, run, path string, w io.Writer) error {
	return a.download(ctx, pathCopyFrom, pathRequest{run, path}, w)
}

func (a *agent) CopyResultsForBackup(ctx context.Context, disk string, maxCollectedBytes int64, w io.Writer) error {
	return a.download(ctx, pathCopyFrom, copyFromRequest{pathRequest{disk, model.AllResults}, maxCollectedBytes}, w)
}

func (a *agent) MeasureResults(ctx context.Context, run, path string) (size model.ResultsSize, err error) {
	err = CallNode(ctx, a.bulk, pathMeasure, pathRequest{run, path}, &size)
	return size, err
}

func (a *agent) ListFiles(ctx context.Context, run, path string) (*listing.Listing, error) {
	l, err := ask[listing.Listing](ctx, a, pathList, pathRequest{run, path})
	return &l, err
}

func (a *agent) download(ctx context.Context, path string, in any, w io.Writer) error {
	return Download(ctx, a.bulk, path, in, w)
}

// Download is like Call, but for a path served by HandleDownload. It copies the response body to w.
func Download(ctx context.Context, c *http.Client, path string, in any, w io.Writer) error {
	res, err := postJSON(ctx, c, path, in)
	if err != nil {
		return err
	}
	defer res.Body.Close()

	err = stream.CopyBody(w, res)
	return streamError(ctx, err, "read response from "+path)
}
