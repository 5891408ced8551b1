package containerd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/opencontainers/runtime-spec/specs-go"

	"berth/internal/message"
	"berth/internal/words"
	berthoci "berth/model/oci"
	"berth/model/setupcache"
	"berth/runtime"
	"berth/runtime/containerd/imagestore"
	"berth/runtime/containerd/layerdiff"
)

// maxLayerSilence is how long berth-helper can go without producing output while it packs a container's files into a
// layer.
const maxLayerSilence = 2 * time.Minute

// Save implements runtime.Saver. Like "docker commit", it creates an image from a running container, by adding the
// container's changes to its base image as one more layer.
func (r *Runtime) Save(ctx context.Context, spec runtime.SaveSpec) (runtime.Saved, error) {
	record, err := r.client.ContainerService().Get(ctx, spec.Container)
	if err != nil {
		return runtime.Saved{}, r.client.WrapError(err, "container %s", spec.Container)
	}

	var oci specs.Spec
	if err := json.Unmarshal(record.Spec.GetValue(), &oci); err != nil {
		return runtime.Saved{}, fmt.Errorf("read spec for container %s: %w", spec.Container, err)
	}
	if err := r.checkRunning(ctx, spec.Container); err != nil {
		return runtime.Saved{}, err
	}

	base, details, err := r.findImage(ctx, spec.Base, spec.Source.Digest)
	if err != nil {
		return runtime.Saved{}, err
	}

	// The changes are stored on the container's disk, and are only valid on top of the layers they were made on.
	disk := record.Labels[diskLabel]
	if disk == "" || readLayerBase(filepath.Join(disk, runtime.DiskRoot)).chain != details.parent {
		return runtime.Saved{}, fmt.Errorf(
			"%w: nothing to save: the volume has no root filesystem changes based on this image", runtime.ErrInvalid)
	}

	_, name := berthoci.CutScope(spec.Name)
	request := layerdiff.Request{
		Upper: filepath.Join(disk, runtime.DiskRoot, runtime.LayerUpper),
		Data:  filepath.Join(disk, runtime.DiskData),
		Home:  envValue(oci.Process.Env, "HOME"),

		IsSetup: setupcache.IsImage(name),
	}

	// AddLayer calls writeChanges to produce the new layer, and tells it how large the layer can be.
	var report layerdiff.Report
	writeChanges := func(ctx context.Context, layer io.Writer, limit imagestore.Limit) (err error) {
		request.MaxBytes = limit.Bytes
		if spec.Progress != nil {
			layer = &progressWriter{w: layer, report: spec.Progress}
		}
		report, err = r.writeLayer(ctx, spec.Container, request, layer)
		switch {
		case err != nil:
			return err
		case report.TooLarge != "":
			return message.Errorf("%w", limit.Err).
				Advise("The changed files don't fit in the remaining %s (limit reached while adding %.200s)",
					words.Bytes(limit.Bytes), report.TooLarge)
		case report.Error != "":
			return fmt.Errorf("%w: can't read instance files: %s", runtime.ErrInvalid, report.Error)
		}
		return nil
	}

	saved, err := r.AddLayer(ctx, base, spec, writeChanges)
	saved.Logins = report.Logins
	saved.Packages = report.Packages
	return saved, err
}

// writeLayer writes a container's changes as a layer. It fails if the container exits in the meantime, because its disk
// could then be unmounted or reused.
func (r *Runtime) writeLayer(
	ctx context.Context, id string, request layerdiff.Request, layer io.Writer,
) (layerdiff.Report, error) {
	running, stop := context.WithCancelCause(ctx)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer stop(nil)

	// Cancel the write as soon as the container exits.
	waiting.Go(func() {
		_, err := r.Wait(running, id)
		if err == nil {
			err = fmt.Errorf("container %s: %w", id, runtime.ErrNotRunning)
		}
		stop(err)
	})

	report, err := layerdiff.Write(running, r.cfg.Helper, request, maxLayerSilence, layer)
	if err != nil {
		return report, err
	}
	return report, r.checkRunning(ctx, id)
}

func (r *Runtime) checkRunning(ctx context.Context, id string) error {
	c, err := r.Inspect(ctx, id)
	if err != nil {
		return err
	}
	if c.State != runtime.StateRunning {
		return fmt.Errorf("container %s: %w", id, runtime.ErrNotRunning)
	}
	return nil
}

// progressWriter reports the total number of bytes written to w.
type progressWriter struct {
	w      io.Writer
	report func(bytes int64)
	total  int64
}

func (p *progressWriter) Write(data []byte) (int, error) {
	n, err := p.w.Write(data)
	p.total += int64(n)
	p.report(p.total)
	return n, err
}
