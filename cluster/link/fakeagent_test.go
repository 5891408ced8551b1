package link

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"

	"berth/gpu"
	"berth/internal/message"
	"berth/internal/secretscan"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/listing"
	"berth/model/oci"
	"berth/model/process"
	"berth/runtime/metricsfile"
)

// fakeAgent behaves as the arguments of its callers say. started and ended get the calls that
// last until their contexts end.
type fakeAgent struct {
	started, ended chan string
}

func newFakeAgent() *fakeAgent {
	return &fakeAgent{make(chan string, 1000), make(chan string, 1000)}
}

func (a *fakeAgent) last(ctx context.Context, what string) error {
	a.started <- what
	<-ctx.Done()
	a.ended <- what
	return ctx.Err()
}

var errComplete = &model.Error{Code: model.CodeConflict, Text: message.Plain(`it says "no" – in 2 lines:` + "\nno"), Fields: map[string]string{"a": "b"}}

// large is larger than all windows on the way.
var large = bytes.Repeat([]byte("0123456789abcde\n"), 3<<20/16)

func (a *fakeAgent) Exec(ctx context.Context, run string, spec process.ExecSpec, s process.ExecStreams) (int, error) {
	switch spec.Command[0] {
	case "exit":
		return strconv.Atoi(spec.Command[1])
	case "fail":
		return 0, errComplete
	case "wait":
		return 0, a.last(ctx, "exec")
	case "size":
		size := <-s.Resize
		_, err := fmt.Fprintf(s.Stdout, "%d×%d", size.Columns, size.Rows)
		return 0, err
	case "say":
		text, err := json.Marshal(spec)
		if err != nil {
			return 0, err
		}
		_, _ = fmt.Fprint(s.Stderr, run)
		_, err = s.Stdout.Write(text)
		return 0, err
	}
	_, err := io.Copy(s.Stdout, s.Stdin)
	return 0, err
}

func (a *fakeAgent) Logs(ctx context.Context, run string, spec model.LogSpec, w io.Writer) error {
	switch run {
	case "none":
		return errComplete
	case "half":
		if _, err := w.Write(large); err != nil {
			return err
		}
		return errComplete
	case "endless":
		for ctx.Err() == nil {
			if _, err := w.Write(large); err != nil {
				break
			}
		}
		a.ended <- "endless"
		return ctx.Err()
	}
	if _, err := fmt.Fprintf(w, "tail %d\n", spec.Tail); err != nil || !spec.Follow {
		return err
	}
	return a.last(ctx, "logs")
}

// Dial returns a connection whose peer reads to the end and then sends everything back.
func (a *fakeAgent) Dial(ctx context.Context, _ string, port int, _ model.PortUse) (model.Stream, error) {
	if port != 80 {
		return nil, errComplete
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	accepted := make(chan struct{})
	defer func() { <-accepted; l.Close() }() // closing earlier would reset the connection
	go func() {
		conn, err := l.Accept()
		close(accepted)
		if err != nil {
			return
		}
		defer conn.Close()
		if _, err := conn.Write([]byte("hello\n")); err != nil {
			return
		}
		all, _ := io.ReadAll(conn)
		_, _ = conn.Write(all)
		a.ended <- "dial"
	}()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", l.Addr().String())
	if err != nil {
		l.Close() // ends Accept
		return nil, err
	}
	return conn.(*net.TCPConn), nil
}

func (a *fakeAgent) SaveImage(_ context.Context, instruction model.SaveInstruction) (model.SavedImage, error) {
	return model.SavedImage{Image: model.NodeImage{Reference: instruction.Name}, Logins: []string{instruction.Base.Login.Password.Reveal()}}, nil
}

func (a *fakeAgent) SpaceForSave(_ context.Context, request oci.SpaceRequest) (oci.Space, error) {
	return oci.Space{DiskBytes: int64(len(request.Evictable))}, nil
}

func (a *fakeAgent) PublishImage(_ context.Context, _, name string, _ ...string) (model.NodeImage, error) {
	return model.NodeImage{Reference: name}, nil
}

func (a *fakeAgent) OpenDisk(_ context.Context, disk model.StoredDisk) (string, error) {
	if disk.Volume == "" {
		return "", errComplete
	}
	return disk.Volume + disk.ImageDigest, nil
}

func (a *fakeAgent) FindSecrets(_ context.Context, search model.SecretSearch) ([]secretscan.Finding, error) {
	return []secretscan.Finding{{File: search.Disk}}, nil
}

func (a *fakeAgent) StoreUpload(_ context.Context, prefix string, archive io.Reader) (model.Upload, error) {
	text, err := io.ReadAll(archive)
	return model.Upload{ID: prefix, Size: int64(len(text))}, err
}

func (a *fakeAgent) ReadBlob(_ context.Context, blob oci.Blob, offset int64) (oci.BlobPart, error) {
	data := []byte(blob.Digest)
	if blob.Digest == "large" {
		data = make([]byte, oci.MaxBlobPart)
	}
	return oci.BlobPart{MediaType: blob.Image, Size: offset, Data: data}, nil
}

func (a *fakeAgent) ListUploadChunks(_ context.Context, uploader, name string) ([]string, error) {
	return []string{uploader, name}, nil
}

func (a *fakeAgent) ReadUpload(_ context.Context, id string, offset int64) ([]byte, error) {
	return []byte(id)[offset:], nil
}

func (a *fakeAgent) CopyFrom(_ context.Context, run, path string, w io.Writer) error {
	if run == "none" {
		return errComplete
	}
	if _, err := io.WriteString(w, path); err != nil {
		return err
	}
	_, err := w.Write(large)
	return err
}

func (a *fakeAgent) ListFiles(_ context.Context, run, path string) (*listing.Listing, error) {
	if run == "none" {
		return nil, errComplete
	}
	return &listing.Listing{Path: path, Entries: []listing.File{{Name: run}}}, nil
}

func (a *fakeAgent) CopyResultsForBackup(_ context.Context, disk string, maxCollectedBytes int64, w io.Writer) error {
	_, err := fmt.Fprint(w, disk, " ", maxCollectedBytes)
	return err
}

func (a *fakeAgent) MeasureResults(_ context.Context, run, path string) (model.ResultsSize, error) {
	return model.ResultsSize{Bytes: int64(len(run)), IsAtLeast: path == model.DeclaredResults}, nil
}

func (a *fakeAgent) CopyTo(_ context.Context, run, dir string, r io.Reader) (string, error) {
	if run == "none" {
		return "", errComplete // before reading the archive
	}
	all, err := io.ReadAll(r)
	if err != nil {
		a.ended <- "copy: " + err.Error()
		return "", err
	}
	if dir != "/a b" || !bytes.Equal(all, large) {
		return "", fmt.Errorf("%d bytes came for %s", len(all), dir)
	}
	return "kept", nil
}

func (a *fakeAgent) ImportImage(_ context.Context, archive io.Reader, name string, needed ...string) ([]model.NodeImage, error) {
	n, err := io.Copy(io.Discard, archive)
	return []model.NodeImage{{Reference: name, Digest: needed[1], Size: n}}, err
}

func (a *fakeAgent) PullImage(ctx context.Context, source model.ImageSource, progress func(oci.PullProgress)) (model.NodeImage, error) {
	if source.Reference == "slow" {
		return model.NodeImage{}, a.last(ctx, "pull")
	}
	if progress != nil {
		progress(oci.PullProgress{Reference: source.Reference, DoneBytes: 1, TotalBytes: 2})
	}
	if source.Login == nil {
		return model.NodeImage{}, errComplete
	}
	return model.NodeImage{Reference: source.Reference, Digest: source.Login.Host + source.Login.Username + source.Login.Password.Reveal()}, nil
}

func (a *fakeAgent) ResolveImage(_ context.Context, source model.ImageSource) (string, error) {
	if source.Login == nil {
		return "", fmt.Errorf("resolve %s: %w", source.Reference, errComplete)
	}
	return source.Login.Password.Reveal(), nil
}

func (a *fakeAgent) RemoveImage(_ context.Context, reference string, _ ...string) error {
	if reference == "none" {
		return errComplete
	}
	return nil
}

func (a *fakeAgent) Pulling(run string) (oci.PullProgress, bool) {
	return oci.PullProgress{Reference: run, Layers: 3}, run != "none"
}

func (a *fakeAgent) CheckGPUHealth(_ context.Context, in model.HealthCheckRequest) ([]model.DeviceHealthCheck, error) {
	return []model.DeviceHealthCheck{{UUID: "GPU-1", Result: &gpu.HealthCheck{LoadSeconds: in.LoadSeconds}}}, nil
}

func (a *fakeAgent) Warnings(context.Context) ([]model.StatusWarning, error) {
	return []model.StatusWarning{{Severity: model.SeverityError, Code: "node_check", Reason: "kernel", Text: message.New("too old")}}, nil
}

func (a *fakeAgent) RunSamples(context.Context) ([]model.RunSample, error) {
	return []model.RunSample{{Run: "r1", At: time.Unix(1, 0).UTC(), Values: map[gpu.Quantity]float64{model.RunCPU: 1.5}}}, nil
}

func (a *fakeAgent) MetricsHistory(_ context.Context, id string) (model.MetricsHistory, error) {
	value := float32(len(id))
	return model.MetricsHistory{Times: []int64{10, 20}, Values: model.MetricSeries{model.RunCPU: {nil, &value}}}, nil
}

func (a *fakeAgent) Samples(context.Context) ([]gpu.Sample, error) {
	return []gpu.Sample{{UUID: "GPU-1", At: time.Unix(1, 5000).UTC(), Values: map[gpu.Quantity]float64{gpu.Power: 12.5}}}, nil
}

func (a *fakeAgent) DiskFiles(context.Context) (model.DiskFiles, error) {
	return model.DiskFiles{Size: 100, Used: 60, Free: 35, Volumes: map[string]int64{"v1": 50}}, nil
}

func (a *fakeAgent) RunMetrics(_ context.Context, in jobmetrics.Request) ([]jobmetrics.Summary, error) {
	s := metricsfile.Parse([]byte(`{"loss": [2, NaN], "accuracy": [0.5, 0.6]}`)).WithCurve(in.Curve)
	s.Run = in.Runs[0]
	return []jobmetrics.Summary{s}, nil
}
