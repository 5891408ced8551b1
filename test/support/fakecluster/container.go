package fakecluster

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/model/jobmetrics"
	"berth/model/listing"
	"berth/model/oci"
	"berth/model/process"
	"berth/runtime/archive"
	"berth/runtime/listdir"
	"berth/state"
)

// This file fakes the requests that the API sends to a node's agent about a run (one execution of a workload) or its
// container: image pulls, metrics, exec, logs and file copies.

// containers holds the state of the fake agent's containers. They all share one root directory, and their processes
// run directly on the test machine.
type containers struct {
	mu      sync.Mutex
	dir     string                      // the shared root directory
	logs    map[string]string           // keyed by run ID
	changed chan struct{}               // closed and replaced whenever a log grows
	pulling map[string]oci.PullProgress // keyed by run ID
}

func newContainers() containers {
	return containers{logs: map[string]string{}, changed: make(chan struct{}), pulling: map[string]oci.PullProgress{}}
}

// SetContainerRoot sets the directory that every container uses as its root.
func (c *cluster) SetContainerRoot(dir string) {
	c.containers.mu.Lock()
	defer c.containers.mu.Unlock()
	c.containers.dir = dir
}

// SetPullProgress sets the progress that the agent reports for pulling an instance's image.
func (c *cluster) SetPullProgress(ctx context.Context, name string, p oci.PullProgress) error {
	run, err := c.liveRun(ctx, name)
	if err != nil {
		return err
	}

	c.containers.mu.Lock()
	defer c.containers.mu.Unlock()
	c.containers.pulling[run.ID] = p
	return nil
}

// Pulling returns the progress that was set with SetPullProgress.
func (c *cluster) Pulling(run string) (oci.PullProgress, bool) {
	c.containers.mu.Lock()
	defer c.containers.mu.Unlock()
	p, ok := c.containers.pulling[run]
	return p, ok
}

// registryHost is a fake registry in which every image exists.
const registryHost = "registry.test"

// ResolveImage resolves any reference to registry.test, and fails for all other registries.
func (c *cluster) ResolveImage(_ context.Context, source model.ImageSource) (string, error) {
	reference, err := oci.ParseReference(source.Reference)
	if err != nil || reference.Registry() != registryHost {
		return "", model.Errorf(model.CodeNotFound,
			"image %s: its registry has no such image or tag; check the name, or import the image from a file (berth image import FILE)",
			source.Reference)
	}
	return digest(source.Reference), nil
}

// PullImage reports that the pull is half done, and then adds the image to the node.
func (c *cluster) PullImage(
	ctx context.Context, source model.ImageSource, progress func(oci.PullProgress),
) (model.NodeImage, error) {
	id, err := c.ResolveImage(ctx, source)
	if err != nil {
		return model.NodeImage{}, err
	}

	const size = 4 << 20
	progress(oci.PullProgress{
		Reference:  source.Reference,
		DoneBytes:  size / 2,
		TotalBytes: size,
		Layers:     2,
		LayersDone: 1,
	})

	image := model.NodeImage{Reference: source.Reference, Digest: id, Size: size}
	images := append(c.images(source.Reference), image)
	return image, c.report(model.Report{Images: &images})
}

// Samples returns the same metrics for every GPU. A GPU that is assigned to a run is reported as idle for 3 hours.
func (c *cluster) Samples(context.Context) ([]gpu.Sample, error) {
	var samples []gpu.Sample
	for d := range c.View().NodeDevices(NodeID) {
		sample := gpu.Sample{UUID: d.UUID, Values: map[gpu.Quantity]float64{gpu.Temperature: 41}}
		if len(d.Holders) > 0 {
			sample.IdleSince = time.Now().Add(-3 * time.Hour)
		}
		samples = append(samples, sample)
	}
	return samples, nil
}

// Warnings returns no warnings, because the fake node has no machine to check.
func (c *cluster) Warnings(context.Context) ([]model.StatusWarning, error) { return nil, nil }

// RunSamples returns the same values for every running run. If an instance's name starts with "cpu-only", its GPUs
// are reported as idle.
func (c *cluster) RunSamples(context.Context) ([]model.RunSample, error) {
	var samples []model.RunSample
	for run := range c.View().NodeRuns(NodeID) {
		if run.Phase != model.PhaseRunning {
			continue
		}

		sample := model.RunSample{
			Run: run.ID,
			At:  time.Now(),
			Values: map[gpu.Quantity]float64{
				model.RunCPU:            1.5,
				model.RunMemoryUsed:     256 << 20,
				model.RunGPUUtilization: 0.93,
				model.RunGPUMemoryUsed:  54 << 30,
				model.RunGPUMemoryTotal: 80 << 30,
			},
		}
		if strings.HasPrefix(c.View().Instance(run.Instance).Name, "cpu-only") {
			sample.Idle = &model.IdleSample{
				GPUsIdleSince: time.Now().Add(-3 * time.Hour),
				Use:           model.UseOfCores,
			}
		}
		samples = append(samples, sample)
	}
	return samples, nil
}

// MetricsHistory returns two data points. The first has no value.
func (c *cluster) MetricsHistory(context.Context, string) (model.MetricsHistory, error) {
	value := float32(1.5)
	return model.MetricsHistory{
		Times:  []int64{1797867600, 1797867610},
		Values: model.MetricSeries{model.RunCPU: {nil, &value}},
	}, nil
}

// RunMetrics returns nothing, as if no job had recorded any metrics.
func (c *cluster) RunMetrics(context.Context, jobmetrics.Request) ([]jobmetrics.Summary, error) {
	return nil, nil
}

// Exec runs a process on the test machine, with a pseudo-terminal if the spec asks for one.
func (c *cluster) Exec(ctx context.Context, _ string, spec process.ExecSpec, streams process.ExecStreams) (int, error) {
	switch {
	case len(spec.Command) == 0:
		return 0, model.InvalidField("command", "is required")
	case spec.Dir != "" && !path.IsAbs(spec.Dir):
		return 0, model.InvalidField("dir", "%q must be an absolute path", spec.Dir)
	}

	// Real containers have berth-helper, which can wrap a command such as "sh". Here, run the wrapped command directly.
	if spec.Command[0] == process.HelperPath {
		spec.Command = spec.Command[1:]
	}

	cmd := exec.CommandContext(ctx, spec.Command[0], spec.Command[1:]...)
	cmd.Dir = spec.Dir
	cmd.Env = os.Environ()
	for _, e := range spec.Env {
		cmd.Env = append(cmd.Env, e.Name+"="+e.Value)
	}

	// Setsid lets Cancel kill the whole process group.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: spec.Terminal}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second

	var err error
	if spec.Terminal {
		err = runOnTerminal(cmd, spec, streams)
	} else {
		err = runOnPipes(cmd, streams)
	}

	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit) && ctx.Err() == nil:
		return exit.ExitCode(), nil
	case errors.Is(err, exec.ErrNotFound):
		return 0, model.Errorf(model.CodeInvalid, "there is no program %q in the container", spec.Command[0])
	}
	return 0, err
}

// runOnPipes runs a process without a terminal. It copies the input itself, because with Cmd.Stdin set, Wait would
// block on input that the process never reads.
func runOnPipes(cmd *exec.Cmd, streams process.ExecStreams) error {
	cmd.Stdout = streams.Stdout
	cmd.Stderr = streams.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	go func() {
		// The copy stops when the process exits or the client disconnects. Neither is an error.
		_, _ = io.Copy(stdin, streams.Stdin)
		stdin.Close()
	}()
	return cmd.Wait()
}

// AppendLog adds text to the log of an instance's latest run.
func (c *cluster) AppendLog(ctx context.Context, name, text string) error {
	run, err := c.liveRun(ctx, name)
	if err != nil {
		return err
	}

	c.containers.mu.Lock()
	defer c.containers.mu.Unlock()
	c.containers.logs[run.ID] += text
	close(c.containers.changed)
	c.containers.changed = make(chan struct{})
	return nil
}

// lineTimes prefixes each line with a fixed timestamp. Each write must consist of whole lines.
type lineTimes struct{ w io.Writer }

func (l lineTimes) Write(p []byte) (int, error) {
	for line := range strings.Lines(string(p)) {
		if _, err := io.WriteString(l.w, "2026-01-31T12:00:00.000Z "+line); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// Logs writes the text that was added with AppendLog.
func (c *cluster) Logs(ctx context.Context, runID string, spec model.LogSpec, w io.Writer) error {
	if spec.Timestamps {
		w = lineTimes{w}
	}

	// offset is where the unsent part of the log starts. If the caller wants only the tail, skip the lines before it.
	offset := 0
	initial, _ := c.logOf(runID)
	lines := strings.SplitAfter(strings.TrimSuffix(initial, "\n"), "\n")
	if spec.Tail >= 0 && spec.Tail < len(lines) {
		skipped := lines[:len(lines)-spec.Tail]
		offset = len(strings.Join(skipped, ""))
	}

	for {
		view := c.View()
		run := view.Run(runID)
		text, changed := c.logOf(runID)
		unsent := text[min(offset, len(text)):]
		if _, err := io.WriteString(w, unsent); err != nil {
			return err
		}
		offset = len(text)

		if !spec.Follow || run == nil || run.Phase.IsTerminal() {
			return nil
		}

		// Wait until the run changes or the log grows.
		waitCtx, cancel := context.WithCancel(ctx)
		go func() {
			select {
			case <-changed:
				cancel()
			case <-waitCtx.Done():
			}
		}()
		_ = view.Wait(waitCtx, state.TopicRuns) // an error only means that waitCtx was canceled
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// logOf returns a run's log, and a channel that is closed the next time any log grows.
func (c *cluster) logOf(run string) (string, <-chan struct{}) {
	c.containers.mu.Lock()
	defer c.containers.mu.Unlock()
	return c.containers.logs[run], c.containers.changed
}

// Dial connects to a loopback port on the test machine.
func (c *cluster) Dial(ctx context.Context, _ string, port int, _ model.PortUse) (model.Stream, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "nothing listens on port %d in the container", port)
	}
	return conn.(*net.TCPConn), nil
}

// OpenDisk pretends to open a stored disk for browsing. There is nothing to mount, because all file requests are served
// from the shared root directory.
func (c *cluster) OpenDisk(_ context.Context, disk model.StoredDisk) (string, error) {
	return disk.Volume, nil
}

// StoreUpload immediately unpacks the archive into the containers' /uploaded directory.
func (c *cluster) StoreUpload(_ context.Context, prefix string, r io.Reader) (model.Upload, error) {
	plain, err := gzip.NewReader(r)
	if err != nil {
		return model.Upload{}, err
	}

	dir := filepath.Join(c.containers.dir, "uploaded")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return model.Upload{}, err
	}

	unpacked, err := archive.Unpack(plain, dir, archive.Options{Trusted: true, Skip: func(*tar.Header, string) {}})
	return model.Upload{ID: fmt.Sprintf("%s%064x", prefix, unpacked.Files), Size: unpacked.Bytes, Node: NodeID}, err
}

// ReadBlob always fails, because the fake cluster's images have no content.
func (c *cluster) ReadBlob(context.Context, oci.Blob, int64) (oci.BlobPart, error) {
	return oci.BlobPart{}, model.Errorf(model.CodeNotFound, "there are no images")
}

// ListUploadChunks returns no chunks, so that clients always send the whole upload.
func (c *cluster) ListUploadChunks(context.Context, string, string) ([]string, error) {
	return nil, nil
}

// ReadUpload always returns an empty file, because the fake cluster starts no containers.
func (c *cluster) ReadUpload(context.Context, string, int64) ([]byte, error) { return nil, nil }

// CopyFrom writes a file or directory as a tar archive.
func (c *cluster) CopyFrom(_ context.Context, _, name string, w io.Writer) error {
	if name == "" {
		name = "/results"
	}

	_, err := archive.Pack(w, func(error) {}, archive.Source{
		Path: filepath.Join(c.containers.dir, name),
		Name: path.Base(name),
	})
	if errors.Is(err, fs.ErrNotExist) {
		return model.Errorf(model.CodeNotFound, "there is no %s in the container", name)
	}
	return err
}

// ListFiles describes a file or directory.
func (c *cluster) ListFiles(_ context.Context, _, name string) (*listing.Listing, error) {
	l, err := listdir.Read(filepath.Join(c.containers.dir, name))
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "in the container: %s doesn't exist", name)
	}
	l.Path = name
	l.Name = path.Base(name)
	return l, nil
}

// CopyResultsForBackup copies all results, since a fake job has no collected ones.
func (c *cluster) CopyResultsForBackup(ctx context.Context, disk string, _ int64, w io.Writer) error {
	return c.CopyFrom(ctx, disk, model.AllResults, w)
}

// MeasureResults adds up the results.
func (c *cluster) MeasureResults(context.Context, string, string) (model.ResultsSize, error) {
	source := archive.Source{Path: filepath.Join(c.containers.dir, "results"), Name: "results"}
	stats, err := archive.Pack(io.Discard, func(error) {}, source)
	return model.ResultsSize{Bytes: stats.Bytes}, err
}

// CopyTo unpacks a tar archive.
func (c *cluster) CopyTo(_ context.Context, _, dir string, r io.Reader) (notice string, err error) {
	notice, err = archive.UnpackInContainer(r, filepath.Join(c.containers.dir, dir))
	if errors.Is(err, fs.ErrNotExist) {
		return "", model.Errorf(model.CodeNotFound, "there is no directory %s in the container", dir)
	}
	return notice, err
}
