package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"berth/model"
)

var pullRounds = sized(3, 1)

const uplink = 0.5e9 / 8 // bytes per second

// measurePulls pulls an image from a registry on this host, in turn through berth and with a containerd that unpacks
// layers in parallel.
func (h *host) measurePulls(ctx context.Context) ([]result, error) {
	handler := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	fast, slow := serveSlowly(handler, 1e12), serveSlowly(handler, uplink)
	defer fast.Close()
	defer slow.Close()
	layers, err := pushLargeImage(ctx, fast.URL+"/v2/gzip", gzipLayers)
	if err == nil {
		_, err = pushLargeImage(ctx, fast.URL+"/v2/zstd", zstdLayers)
	}
	if err != nil {
		return nil, err
	}
	fastHost, slowHost := fast.Listener.Addr().String(), slow.Listener.Addr().String()
	if err := h.restartWith(ctx, fmt.Sprintf(
		"[[registry]]\nhost = %q\nplain_http = true\n[[registry]]\nhost = %q\nplain_http = true\n", fastHost, slowHost)); err != nil {
		return nil, err
	}
	other, err := h.startParallelContainerd(ctx)
	if err != nil {
		return nil, err
	}
	defer other.stop()
	var through, alone, zstd, limited, download []time.Duration
	for range pullRounds {
		for _, measured := range []struct {
			times *[]time.Duration
			pull  func() (time.Duration, error)
		}{
			{&through, func() (time.Duration, error) { return h.pullOnce(ctx, fastHost+"/gzip:latest") }},
			{&alone, func() (time.Duration, error) { return other.pullOnce(ctx, fastHost+"/gzip:latest") }},
			{&zstd, func() (time.Duration, error) { return h.pullOnce(ctx, fastHost+"/zstd:latest") }},
			{&limited, func() (time.Duration, error) { return h.pullOnce(ctx, slowHost+"/gzip:latest") }},
			{&download, func() (time.Duration, error) { return downloadLayers(ctx, slow.URL+"/v2/gzip/blobs/", layers) }},
		} {
			unix.Sync() // the files of earlier pulls are written now, and not during the next pull
			took, err := measured.pull()
			if err != nil {
				return nil, err
			}
			*measured.times = append(*measured.times, took)
		}
	}
	disk, err := h.measureImageDisk(ctx, fastHost+"/gzip:latest")
	if err != nil {
		return nil, err
	}
	return []result{
		newResult("Pull an image (1.3 GiB, 27,000 files), vs. containerd with parallel unpacking", median(through), "ms").beside(median(alone)).ratioAtMost(1.2),
		newResult("… over a 500 Mbit/s link, vs. downloading without unpacking", median(limited), "ms").beside(median(download)).ratioAtMost(1.2),
		newResult("… with zstd compression, vs. gzip", median(zstd), "ms").beside(median(through)),
		disk,
	}, h.restartWith(ctx, "")
}

// measureImageDisk returns how much of the disk an image takes, beside its unpacked files.
func (h *host) measureImageDisk(ctx context.Context, reference string) (result, error) {
	root := filepath.Join(h.dir, "c", "root")
	stored, unpacked := filepath.Join(root, "io.containerd.content.v1.content"), filepath.Join(root, "io.containerd.snapshotter.v1.overlayfs")
	storedBefore, err := diskUse(ctx, stored)
	if err != nil {
		return result{}, err
	}
	unpackedBefore, err := diskUse(ctx, unpacked)
	if err != nil {
		return result{}, err
	}
	image, err := h.client.PullImage(ctx, model.PullImageRequest{Reference: reference}, nil)
	if err != nil {
		return result{}, err
	}
	files, err := diskUse(ctx, unpacked)
	if err != nil {
		return result{}, err
	}
	files -= unpackedBefore
	var layers float64
	_ = h.waitUntil(ctx, "the compressed layers are deleted", func(ctx context.Context) error {
		now, err := diskUse(ctx, stored)
		if err == nil {
			layers = now - storedBefore
		}
		if layers >= 1 {
			err = errors.New("they are still there")
		}
		return err
	}) // layers that stay count in the result
	return newResult("Disk space used by an image, vs. its unpacked size", files+layers, "MiB").beside(files).ratioAtMost(1.1),
		h.client.RemoveImage(ctx, image.Reference, "", "")
}

// diskUse returns how much of the disk the files of a directory take, in MiB.
func diskUse(ctx context.Context, dir string) (mib float64, err error) {
	text, err := exec.CommandContext(ctx, "du", "-s", "--block-size=1K", dir).Output()
	if err != nil {
		return 0, fmt.Errorf("du %s: %w", dir, err)
	}
	_, err = fmt.Sscan(string(text), &mib)
	return mib / 1024, err
}

// pullOnce pulls an image through berth, removes the image, and returns the duration of the pull.
func (h *host) pullOnce(ctx context.Context, reference string) (time.Duration, error) {
	began := time.Now()
	image, err := h.client.PullImage(ctx, model.PullImageRequest{Reference: reference}, nil)
	took := time.Since(began)
	if err != nil {
		return 0, err
	}
	return took, h.client.RemoveImage(ctx, image.Reference, "", "")
}

// downloadLayers downloads the layers of an image, several at a time, and returns the duration.
func downloadLayers(ctx context.Context, url string, layers []ocispec.Descriptor) (time.Duration, error) {
	began := time.Now()
	var group errgroup.Group
	group.SetLimit(4)
	for _, layer := range layers {
		group.Go(func() error {
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+layer.Digest.String(), http.NoBody)
			if err != nil {
				return err
			}
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if n, err := io.Copy(io.Discard, response.Body); err != nil || n != layer.Size {
				return errors.Join(fmt.Errorf("layer %s: received %d of %d bytes", layer.Digest, n, layer.Size), err)
			}
			return nil
		})
	}
	err := group.Wait()
	return time.Since(began), err
}

// parallelContainerd is a containerd without berth that unpacks as many layers at a time as berth.
type parallelContainerd struct {
	socket string
	daemon *exec.Cmd
}

func (h *host) startParallelContainerd(ctx context.Context) (*parallelContainerd, error) {
	dir := filepath.Join(h.dir, "parallel")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	c := &parallelContainerd{socket: filepath.Join(dir, "containerd.sock")}
	config := fmt.Sprintf(`version = 4
root = %q
state = %q
imports = []
[plugins."io.containerd.server.v1.grpc"]
  address = %q
[plugins."io.containerd.server.v1.ttrpc"]
  address = %q
[plugins."io.containerd.transfer.v1.local"]
  max_concurrent_downloads = 4
  max_concurrent_unpacks = %d
`, dir+"/root", dir+"/state", c.socket, c.socket+".ttrpc", min(8, max(2, goruntime.NumCPU())))
	if err := os.WriteFile(dir+"/config.toml", []byte(config), 0o600); err != nil {
		return nil, err
	}
	c.daemon = exec.Command("containerd", "--config", dir+"/config.toml", "--log-level", "error")
	if err := c.daemon.Start(); err != nil {
		return nil, err
	}
	if err := h.waitUntil(ctx, "containerd is ready", func(ctx context.Context) error { return c.run(ctx, "version") }); err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

func (c *parallelContainerd) stop() {
	_ = c.daemon.Process.Signal(unix.SIGTERM)
	_ = c.daemon.Wait()
}

func (c *parallelContainerd) run(ctx context.Context, arguments ...string) error {
	ctr := exec.CommandContext(ctx, "ctr", append([]string{"-a", c.socket}, arguments...)...)
	if text, err := ctr.CombinedOutput(); err != nil {
		return fmt.Errorf("%v: %w: %s", ctr.Args, err, text)
	}
	return nil
}

// pullOnce pulls an image, removes the image, and returns the duration of the pull.
func (c *parallelContainerd) pullOnce(ctx context.Context, reference string) (time.Duration, error) {
	began := time.Now()
	err := c.run(ctx, "images", "pull", "--plain-http", reference)
	took := time.Since(began)
	return took, errors.Join(err, c.run(ctx, "images", "rm", "--sync", reference))
}

// restartWith starts berthd again with a configuration file.
func (h *host) restartWith(ctx context.Context, config string) error {
	if err := h.stopDaemon(); err != nil {
		return err
	}
	h.variant.more = nil
	if config != "" {
		file := filepath.Join(h.dir, "berthd.toml")
		if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
			return err
		}
		h.variant.more = []string{"--config", file}
	}
	_, err := h.startDaemon(ctx)
	return err
}
