package attacks

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/partial"

	"berth/test/support/daemon"
)

// registryServer is an image registry on this host without TLS.
type registryServer struct {
	t    *testing.T
	host string
}

func newRegistry(t *testing.T) *registryServer {
	t.Helper()
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	return &registryServer{t: t, host: server.Listener.Addr().String()}
}

// config returns the path of a configuration of berthd with the registry.
func (r *registryServer) config() string {
	r.t.Helper()
	path := filepath.Join(r.t.TempDir(), "berthd.toml")
	if err := os.WriteFile(path, fmt.Appendf(nil, "[[registry]]\nhost = %q\nplain_http = true\n", r.host), 0o600); err != nil {
		r.t.Fatal(err)
	}
	return path
}

// push stores an image with the tag 1, and returns the reference and the digest.
func (r *registryServer) push(repository string, image v1.Image) (reference, digest string) {
	r.t.Helper()
	layers, err := image.Layers()
	if err != nil {
		r.t.Fatal(err)
	}
	config, err := partial.ConfigLayer(image)
	if err != nil {
		r.t.Fatal(err)
	}
	sent := map[v1.Hash]bool{}
	for _, layer := range append(layers, config) {
		hash, err := layer.Digest()
		if err != nil {
			r.t.Fatal(err)
		}
		if sent[hash] {
			continue
		}
		content, err := layer.Compressed()
		if err != nil {
			r.t.Fatal(err)
		}
		r.send(http.MethodPost, repository+"/blobs/uploads/?digest="+hash.String(), "application/octet-stream", content)
		sent[hash] = true
	}
	manifest, err1 := image.RawManifest()
	kind, err2 := image.MediaType()
	hash, err3 := image.Digest()
	if err := errors.Join(err1, err2, err3); err != nil {
		r.t.Fatal(err)
	}
	r.send(http.MethodPut, repository+"/manifests/1", string(kind), bytes.NewReader(manifest))
	return r.host + "/" + repository + ":1", hash.String()
}

func (r *registryServer) send(method, path, kind string, content io.Reader) {
	r.t.Helper()
	request, err := http.NewRequestWithContext(r.t.Context(), method, "http://"+r.host+"/v2/"+path, content)
	if err != nil {
		r.t.Fatal(err)
	}
	request.Header.Set("Content-Type", kind)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		r.t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		r.t.Fatalf("%s %s: %s", method, path, response.Status)
	}
}

// demoImage returns the workload's image with a label, which gives the image a digest of its own.
func demoImage(t *testing.T, label string) v1.Image {
	t.Helper()
	dir := t.TempDir()
	for in := tar.NewReader(bytes.NewReader(daemon.Archive())); ; {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.Clean("/"+header.Name))
		if header.Typeflag == tar.TypeDir {
			continue
		}
		content, err1 := io.ReadAll(in)
		if err := errors.Join(err1, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	index, err := layout.ImageIndexFromPath(dir)
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := index.IndexManifest()
	if err != nil {
		t.Fatal(err)
	}
	image, err := index.Image(manifest.Manifests[0].Digest)
	if err != nil {
		t.Fatal(err)
	}
	config, err := image.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	config = config.DeepCopy()
	config.Config.Labels = map[string]string{"test": label}
	if image, err = mutate.ConfigFile(image, config); err != nil {
		t.Fatal(err)
	}
	return image
}
