package link

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"berth/gpu"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/listing"
	"berth/model/oci"
	"berth/model/stream"
)

// ServeAgent returns a handler that makes this node's agent available to other nodes, under /agent/. It's the server
// side of the client that Agent returns. The caller must ensure that only the cluster's servers can reach it.
func ServeAgent(agent model.NodeService) http.Handler {
	mux := http.NewServeMux()
	mux.Handle(pathHealthCheck, Handle(
		func(ctx context.Context, in model.HealthCheckRequest) ([]model.DeviceHealthCheck, error) {
			return agent.CheckGPUHealth(ctx, in)
		}))

	mux.Handle(pathWarnings, Handle(func(ctx context.Context, _ empty) ([]model.StatusWarning, error) {
		return agent.Warnings(ctx)
	}))

	mux.Handle(pathSamples, Handle(func(ctx context.Context, _ empty) ([]gpu.Sample, error) {
		return agent.Samples(ctx)
	}))

	mux.Handle(pathRunSamples, Handle(func(ctx context.Context, _ empty) ([]model.RunSample, error) {
		return agent.RunSamples(ctx)
	}))

	mux.Handle(pathHistory, Handle(func(ctx context.Context, id string) (model.MetricsHistory, error) {
		return agent.MetricsHistory(ctx, id)
	}))

	mux.Handle(pathRunMetrics, Handle(func(ctx context.Context, in jobmetrics.Request) ([]jobmetrics.Summary, error) {
		return agent.RunMetrics(ctx, in)
	}))

	mux.Handle(pathDiskFiles, Handle(func(ctx context.Context, _ empty) (model.DiskFiles, error) {
		return agent.DiskFiles(ctx)
	}))

	mux.Handle(pathOpenDisk, Handle(func(ctx context.Context, disk model.StoredDisk) (string, error) {
		return agent.OpenDisk(ctx, disk)
	}))

	mux.Handle(pathStoreUpload, handleUpload(
		func(ctx context.Context, q url.Values, archive io.Reader) (model.Upload, error) {
			return agent.StoreUpload(ctx, q.Get("prefix"), archive)
		}))

	mux.Handle(pathListChunks, Handle(func(ctx context.Context, in chunksRequest) ([]string, error) {
		return agent.ListUploadChunks(ctx, in.Uploader, in.Name)
	}))

	mux.Handle(pathReadUpload, Handle(func(ctx context.Context, in uploadRequest) (RawBytes, error) {
		return agent.ReadUpload(ctx, in.ID, in.Offset)
	}))

	mux.Handle(pathBlob, Handle(func(ctx context.Context, in blobRequest) (oci.BlobPart, error) {
		return agent.ReadBlob(ctx, in.Blob, in.Offset)
	}))

	mux.HandleFunc(pathStream, func(w http.ResponseWriter, r *http.Request) {
		serveStream(w, r, agent)
	})

	mux.Handle(pathLogs, HandleDownload(func(ctx context.Context, in logsRequest, w io.Writer) error {
		return agent.Logs(ctx, in.Run, in.LogSpec, w)
	}))

	mux.Handle(pathCopyFrom, HandleDownload(func(ctx context.Context, in copyFromRequest, w io.Writer) error {
		if in.MaxCollectedBytes > 0 {
			return agent.CopyResultsForBackup(ctx, in.Run, in.MaxCollectedBytes, w)
		}
		return agent.CopyFrom(ctx, in.Run, in.Path, w)
	}))

	mux.Handle(pathMeasure, Handle(func(ctx context.Context, in pathRequest) (model.ResultsSize, error) {
		return agent.MeasureResults(ctx, in.Run, in.Path)
	}))

	mux.Handle(pathList, Handle(func(ctx context.Context, in pathRequest) (*listing.Listing, error) {
		return agent.ListFiles(ctx, in.Run, in.Path)
	}))

	mux.Handle(pathCopyTo, handleUpload(
		func(ctx context.Context, q url.Values, archive io.Reader) (copyToResponse, error) {
			notice, err := agent.CopyTo(ctx, q.Get("run"), q.Get("dir"), archive)
			return copyToResponse{notice}, err
		}))

	serveImages(mux, agent)
	serveDisks(mux, agent)
	serveBackupStore(mux, agent)
	return mux
}

func serveImages(mux *http.ServeMux, agent model.NodeService) {
	mux.Handle(pathImport, handleUpload(
		func(ctx context.Context, q url.Values, archive io.Reader) ([]model.NodeImage, error) {
			return agent.ImportImage(ctx, archive, q.Get("name"), q["needed"]...)
		}))

	mux.Handle(pathPull, HandleDownload(func(ctx context.Context, in imageSource, w io.Writer) error {
		return pull(ctx, agent, in.source(), w)
	}))

	mux.Handle(pathResolve, Handle(func(ctx context.Context, in imageSource) (string, error) {
		return agent.ResolveImage(ctx, in.source())
	}))

	mux.Handle(pathRemove, Handle(func(ctx context.Context, in removeRequest) (empty, error) {
		return empty{}, agent.RemoveImage(ctx, in.Reference, in.Needed...)
	}))

	mux.Handle(pathPulling, Handle(func(_ context.Context, run string) (pullingResponse, error) {
		progress, pulling := agent.Pulling(run)
		return pullingResponse{progress, pulling}, nil
	}))

	mux.Handle(pathSave, Handle(func(ctx context.Context, in saveRequest) (model.SavedImage, error) {
		in.Instruction.Base = in.Base.source() // restore the registry password, which is sent separately
		return agent.SaveImage(ctx, in.Instruction)
	}))

	mux.Handle(pathSaveSpace, Handle(func(ctx context.Context, in oci.SpaceRequest) (oci.Space, error) {
		return agent.SpaceForSave(ctx, in)
	}))

	mux.Handle(pathFindSecrets, Handle(func(ctx context.Context, in model.SecretSearch) ([]secretscan.Finding, error) {
		return agent.FindSecrets(ctx, in)
	}))

	mux.Handle(pathPublish, Handle(func(ctx context.Context, in publishRequest) (model.NodeImage, error) {
		return agent.PublishImage(ctx, in.Reference, in.Name, in.Needed...)
	}))
}

// handleUpload is like Handle, but for a request with its arguments in the URL and raw bytes in its body.
func handleUpload[Out any](f func(context.Context, url.Values, io.Reader) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		// Without full duplex, an early error response would wait for the rest of the body. This can't fail, because
		// HTTP/1 always supports full duplex.
		_ = http.NewResponseController(w).EnableFullDuplex()

		out, err := f(r.Context(), r.URL.Query(), r.Body)
		writeResponse(w, r, out, err)
	}
}

// HandleDownload is like Handle, but the response is whatever f writes.
func HandleDownload[In any](f func(context.Context, In, io.Writer) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := readRequest(w, r, &in); err != nil {
			writeError(w, err)
			return
		}
		writeStream(w, r, func(body io.Writer) error { return f(r.Context(), in, body) })
	}
}

// writeStream calls write to produce the response body. If write fails, its error is sent after the data.
func writeStream(w http.ResponseWriter, r *http.Request, write func(io.Writer) error) {
	// Interrupt a blocked write if the client goes away.
	stop := context.AfterFunc(r.Context(), func() {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now()) // fails if the connection is already closed
	})
	defer stop()

	response := &stream.Response{Writer: w, ContentType: bytesType}
	err := write(response)
	sent := response.End(model.ErrorOf(err))
	if !sent {
		// The stream never started, so the error can be an ordinary response.
		writeError(w, err)
	}
}

// pull pulls an image, and writes its progress and result in the format that stream.ReadPull reads.
func pull(ctx context.Context, agent model.NodeService, source model.ImageSource, w io.Writer) error {
	lines := json.NewEncoder(w)
	image, err := agent.PullImage(ctx, source, func(p oci.PullProgress) {
		_ = lines.Encode(model.PullEvent{Progress: &p}) // if the client is gone, ctx cancels the pull
	})
	if err != nil {
		return err
	}
	return lines.Encode(model.PullEvent{Image: &image})
}

// serveStream serves the requests made by Exec, Dial and ServeStream.
func serveStream(w http.ResponseWriter, r *http.Request, agent model.NodeService) {
	q := r.URL.Query()
	port, err := strconv.Atoi(q.Get("port"))
	if err != nil {
		writeError(w, model.Errorf(model.CodeMalformed, "invalid port %q", q.Get("port")))
		return
	}

	target := stream.Target{
		Run:      q.Get("run"),
		Port:     port,
		Use:      model.PortUse(q.Get("use")),
		Terminal: q.Get("terminal"),
	}
	if err := stream.Serve(w, r, agent, target); err != nil {
		writeError(w, err)
	}
}
