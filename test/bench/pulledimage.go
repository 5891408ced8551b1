package main

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	goruntime "runtime"
	"strings"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"
)

// pulledLayers has the number of files of each layer. As in images with CUDA and PyTorch, few layers have most of the
// files.
var pulledLayers = sized([]int{500, 1000, 1000, 2000, 3500, 4000, 6000, 9000}, []int{10, 50})

const pulledFile = 50 << 10 // bytes of each file

// compressor is a compression of layers.
type compressor struct {
	mediaType string
	open      func(io.Writer) (io.WriteCloser, error)
}

var (
	gzipLayers = compressor{ocispec.MediaTypeImageLayerGzip, func(w io.Writer) (io.WriteCloser, error) {
		return gzip.NewWriterLevel(w, gzip.BestSpeed)
	}}
	zstdLayers = compressor{ocispec.MediaTypeImageLayerZstd, func(w io.Writer) (io.WriteCloser, error) {
		return zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	}}
)

// pushLargeImage pushes an image of 1.3 GiB with pseudo-random files to a repository, and returns its
// layers. The files are the same for each compressor.
func pushLargeImage(ctx context.Context, repository string, c compressor) ([]ocispec.Descriptor, error) {
	config := ocispec.Image{Platform: ocispec.Platform{OS: "linux", Architecture: goruntime.GOARCH}, RootFS: ocispec.RootFS{
		Type: "layers", DiffIDs: make([]digest.Digest, len(pulledLayers)),
	}}
	manifest := ocispec.Manifest{MediaType: ocispec.MediaTypeImageManifest, Layers: make([]ocispec.Descriptor, len(pulledLayers))}
	manifest.SchemaVersion = 2
	upload := func(kind string, blob []byte) (ocispec.Descriptor, error) {
		d := ocispec.Descriptor{MediaType: kind, Digest: digest.FromBytes(blob), Size: int64(len(blob))}
		return d, send(ctx, http.MethodPost, repository+"/blobs/uploads/?digest="+d.Digest.String(), "application/octet-stream", blob)
	}
	var group errgroup.Group
	group.SetLimit(goruntime.NumCPU())
	for i := range pulledLayers {
		group.Go(func() error {
			blob, diffID, err := largeLayer(i, c)
			if err != nil {
				return err
			}
			config.RootFS.DiffIDs[i] = diffID
			manifest.Layers[i], err = upload(c.mediaType, blob)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	text, err := json.Marshal(config)
	if err == nil {
		manifest.Config, err = upload(ocispec.MediaTypeImageConfig, text)
	}
	if err == nil {
		text, err = json.Marshal(manifest)
	}
	return manifest.Layers, errors.Join(err, send(ctx, http.MethodPut, repository+"/manifests/latest", manifest.MediaType, text))
}

// largeLayer returns a compressed layer. Its files are as compressible as programs: about to a half.
func largeLayer(number int, c compressor) (blob []byte, diffID digest.Digest, err error) {
	var compressed bytes.Buffer
	sum := digest.SHA256.Digester()
	zip, err := c.open(&compressed)
	if err != nil {
		return nil, "", err
	}
	files := tar.NewWriter(io.MultiWriter(zip, sum.Hash()))
	random := rand.New(rand.NewPCG(1, uint64(number))) // #nosec G404 -- test data
	content := make([]byte, pulledFile)
	for i := range pulledLayers[number] {
		for j := 0; j < len(content); j += 16 {
			for k, half := 0, random.Uint64(); k < 8; k++ {
				content[j+k] = byte(half >> (8 * k))
			}
		}
		header := &tar.Header{Name: fmt.Sprintf("layer-%d/%d/%d", number, i/100, i), Mode: 0o644, Size: pulledFile, Typeflag: tar.TypeReg}
		if err := files.WriteHeader(header); err != nil {
			return nil, "", err
		}
		if _, err := files.Write(content); err != nil {
			return nil, "", err
		}
	}
	err = errors.Join(files.Close(), zip.Close())
	return compressed.Bytes(), sum.Digest(), err
}

func send(ctx context.Context, method, url, kind string, body []byte) error {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", kind)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); response.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, strings.TrimSpace(string(text)))
	}
	return nil
}
