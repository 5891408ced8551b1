package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/partial"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"berth/model"
	"berth/model/oci"
	testdaemon "berth/test/support/daemon"
)

// lab is an image registry with a password.
type lab struct {
	t        *testing.T
	host     string
	down     atomic.Bool
	resolves atomic.Bool            // answers requests for tags while the registry is down
	damage   atomic.Pointer[string] // digest of the blob that the registry corrupts
	slow     atomic.Bool            // limits the speed, so that a pull shows progress
}

const labPassword = "correct-horse"

func newLab(t *testing.T) *lab {
	t.Helper()
	l := &lab{t: t}
	store := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.down.Load() && (!l.resolves.Load() || strings.Contains(r.URL.Path, "/blobs/")) {
			panic(http.ErrAbortHandler)
		}
		user, password, _ := r.BasicAuth()
		if user != "ada" || password != labPassword {
			w.Header().Set("WWW-Authenticate", `Basic realm="lab"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if bad := l.damage.Load(); bad != nil && r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, *bad) {
			_, _ = w.Write(bytes.Repeat([]byte("x"), 1<<16))
			return
		}
		if l.slow.Load() {
			w = slowly{w}
		}
		store.ServeHTTP(w, r)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	t.Cleanup(server.Close)
	l.host = server.Listener.Addr().String()
	return l
}

// slowly is a response writer that delays large writes.
type slowly struct{ http.ResponseWriter }

func (s slowly) Write(p []byte) (written int, err error) {
	for part := range slices.Chunk(p, 32<<10) {
		if len(part) == 32<<10 {
			time.Sleep(30 * time.Millisecond)
		}
		n, err := s.ResponseWriter.Write(part)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}

// config writes a configuration file with the registry and returns the path of the file.
func (l *lab) config(d *daemon) string {
	l.t.Helper()
	path := filepath.Join(d.Dir, "berthd.toml")
	if err := os.WriteFile(path, fmt.Appendf(nil, "[[registry]]\nhost = %q\nplain_http = true\n", l.host), 0o600); err != nil {
		l.t.Fatal(err)
	}
	return path
}

// push stores an image in the registry without a login, and returns the reference and the
// digest.
func (l *lab) push(repository, tag string, image v1.Image) (reference, digest string) {
	l.t.Helper()
	layers, err := image.Layers()
	if err != nil {
		l.t.Fatal(err)
	}
	config, err := partial.ConfigLayer(image)
	if err != nil {
		l.t.Fatal(err)
	}
	for _, layer := range append(layers, config) {
		hash, err := layer.Digest()
		if err != nil {
			l.t.Fatal(err)
		}
		content, err := layer.Compressed()
		if err != nil {
			l.t.Fatal(err)
		}
		l.send(http.MethodPost, repository+"/blobs/uploads/?digest="+hash.String(), "application/octet-stream", content)
	}
	manifest, err := image.RawManifest()
	if err != nil {
		l.t.Fatal(err)
	}
	kind, err := image.MediaType()
	if err != nil {
		l.t.Fatal(err)
	}
	l.send(http.MethodPut, repository+"/manifests/"+tag, string(kind), bytes.NewReader(manifest))
	hash, err := image.Digest()
	if err != nil {
		l.t.Fatal(err)
	}
	return l.host + "/" + repository + ":" + tag, hash.String()
}

func (l *lab) send(method, path, kind string, content io.Reader) {
	l.t.Helper()
	request, err := http.NewRequestWithContext(l.t.Context(), method, "http://"+l.host+"/v2/"+path, content)
	if err != nil {
		l.t.Fatal(err)
	}
	request.Header.Set("Content-Type", kind)
	request.SetBasicAuth("ada", labPassword)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		l.t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		answer, _ := io.ReadAll(response.Body)
		l.t.Fatalf("%s %s: %s: %s", method, path, response.Status, answer)
	}
}

// demo returns the workload's image with one more layer.
func demo(t *testing.T, arch string, more v1.Layer) v1.Image {
	t.Helper()
	image := withLayer(t, empty.Image, demoLayer(t))
	if more != nil {
		image = withLayer(t, image, more)
	}
	config, err := image.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	config.OS, config.Architecture = "linux", arch
	config.Config = v1.Config{Entrypoint: []string{"/bin/workload"}, Cmd: []string{"count"}, Env: []string{"PATH=/bin"}, WorkingDir: "/tmp"}
	image, err = mutate.ConfigFile(image, config)
	if err != nil {
		t.Fatal(err)
	}
	return image
}

func withLayer(t *testing.T, image v1.Image, layer v1.Layer) v1.Image {
	t.Helper()
	image, err := mutate.AppendLayers(image, layer)
	if err != nil {
		t.Fatal(err)
	}
	return image
}

// demoLayer reads the layer of the workload's image from the image archive.
func demoLayer(t *testing.T) v1.Layer {
	t.Helper()
	var largest []byte
	for in := tar.NewReader(bytes.NewReader(testdaemon.Archive())); ; {
		_, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		content, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		if len(content) > len(largest) {
			largest = content
		}
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(largest)), nil })
	if err != nil {
		t.Fatal(err)
	}
	return layer
}

// fileLayer returns an image layer with one file.
func fileLayer(t *testing.T, name string, content []byte) v1.Layer {
	t.Helper()
	var plain bytes.Buffer
	w := tar.NewWriter(&plain)
	if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(content); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(plain.Bytes())), nil },
		tarball.WithCompressionLevel(gzip.BestSpeed))
	if err != nil {
		t.Fatal(err)
	}
	return layer
}

// fromLab creates a template with an image of the registry, and then an instance of this
// template.
func (d *daemon) fromLab(name, reference string) error {
	d.T.Helper()
	d.CreateTemplate(model.Template{Name: name, Spec: model.Spec{Image: reference}})
	_, err := d.Client.Instances.Create(d.T.Context(), testdaemon.NewInstance(name, name, 0))
	return err
}

// TestRegistry checks that berthd pulls an image with the registry's login, pins the digest and
// runs the image, and that errors of the registry are shown to the user.
func TestRegistry(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	d := newDaemon(t)
	d.Args = []string{"--config", l.config(d)}
	noise, err := random.Layer(8<<20, "application/vnd.oci.image.layer.v1.tar+gzip")
	if err != nil {
		t.Fatal(err)
	}
	good, digest := l.push("team/good", "1", demo(t, "amd64", nil))
	d.Up()

	err = d.fromLab("none", good)
	wantText(t, fmt.Sprint(err), l.host, good, "login", "berth admin registry login "+l.host)
	if model.CodeOf(err) != model.CodeDenied && model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("without a login: %v", err)
	}
	login := func(password string) {
		if _, err := d.Client.Registries.Put(t.Context(), l.host, model.SetRegistryLoginRequest{Username: "ada", Password: password}); err != nil {
			t.Fatal(err)
		}
	}
	login("wrong-horse")
	err = d.fromLab("wrong", good)
	wantText(t, fmt.Sprint(err), l.host, good, "login")
	if strings.Contains(fmt.Sprint(err), "wrong-horse") {
		t.Errorf("the error has the password: %v", err)
	}
	login(labPassword)

	// The instance shows the progress of the pull before the container starts.
	var seen []oci.PullProgress
	image, err := d.Client.PullImage(t.Context(), model.PullImageRequest{Reference: good}, func(e model.NodePullEvent) {
		if e.Progress != nil {
			seen = append(seen, *e.Progress)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if image.Digest != digest || len(seen) == 0 {
		t.Errorf("pulled %s with progress %+v; pushed %s", image.Digest, seen, digest)
	}
	if err := d.Client.RemoveImage(t.Context(), good, "", ""); err != nil {
		t.Fatal(err)
	}
	if err := d.fromLab("good", good); err != nil {
		t.Fatal(err)
	}
	inst := d.WaitFor("good", "running")
	run, err := d.Client.Runs.Get(t.Context(), inst.Run)
	if err != nil || run.Spec.ImageDigest != digest {
		t.Errorf("the instance runs image %s, but image %s was pushed (%v)", run.Spec.ImageDigest, digest, err)
	}
	// The instance must keep its image when the tag moves to another image.
	l.push("team/good", "1", demo(t, "amd64", noise))
	d.StopInstance("good")
	if again := d.StartInstance("good"); again.Run == inst.Run {
		t.Error("the instance has no new run")
	} else if run, err := d.Client.Runs.Get(t.Context(), again.Run); err != nil || run.Spec.ImageDigest != digest {
		t.Errorf("after the tag was moved the instance runs image %s, but was created with image %s (%v)", run.Spec.ImageDigest, digest, err)
	}

	d.badImages(l)

	// If the registry is down, the request fails with an error that says so. If the registry
	// goes down later, berthd retries the pull until the registry is back.
	away, _ := l.push("team/away", "1", demo(t, "amd64", noise))
	l.down.Store(true)
	err = d.fromLab("away", away)
	wantText(t, fmt.Sprint(err), l.host, "is unreachable")
	l.resolves.Store(true)
	if err := d.fromLab("away", away); err != nil {
		t.Fatal(err)
	}
	wantText(t, d.WaitStatus("away", model.StatusPending, "registry_unavailable").Message, l.host, away, "retrying")
	l.down.Store(false)
	d.WaitFor("away", "running")
	d.wantNoBlob(noise)
	more, err := random.Layer(1<<16, "application/vnd.oci.image.layer.v1.tar+gzip")
	if err != nil {
		t.Fatal(err)
	}
	advance, _ := l.push("team/advance", "1", demo(t, "amd64", more))
	if _, err := d.Client.PullImage(t.Context(), model.PullImageRequest{Reference: advance}, nil); err != nil {
		t.Fatal(err)
	}
	d.wantNoBlob(more)
}

// wantNoBlob waits until the only host of a cluster has deleted a compressed layer.
func (d *daemon) wantNoBlob(layer v1.Layer) {
	d.T.Helper()
	digest, err := layer.Digest()
	if err != nil {
		d.T.Fatal(err)
	}
	d.Eventually("the compressed layer is deleted", func(context.Context) error {
		stored, err := d.Ctr("content", "ls", "-q").Output()
		if err == nil && strings.Contains(string(stored), digest.String()) {
			err = errors.New("containerd still has the layer")
		}
		return err
	})
}

// badImages checks that berthd refuses unusable images with the reason, and stores no part of
// such an image.
func (d *daemon) badImages(l *lab) {
	d.T.Helper()
	stored := testdaemon.ReadLines(d.T, d.Ctr("images", "ls", "-q"))
	foreign, _ := l.push("team/foreign", "1", demo(d.T, "arm64", nil))
	noise, err := random.Layer(1<<16, "application/vnd.oci.image.layer.v1.tar+gzip")
	if err != nil {
		d.T.Fatal(err)
	}
	damaged, _ := l.push("team/damaged", "1", demo(d.T, "amd64", noise))
	hash, err := noise.Digest()
	if err != nil {
		d.T.Fatal(err)
	}
	bad := hash.String()
	l.damage.Store(&bad)
	for name, want := range map[string]struct {
		reference, reason string
		words             []string
	}{
		"foreign": {foreign, "wrong_platform", []string{"is built for", "arm64", "amd64"}},
		"damaged": {damaged, "image_invalid", []string{l.host, "wrong content", "sha256:"}},
	} {
		err := d.fromLab(name, want.reference)
		message := ""
		if err != nil {
			message = err.Error()
		} else {
			message = d.WaitStatus(name, model.StatusFailed, want.reason).Message
		}
		wantText(d.T, message, append(want.words, want.reference)...)
	}
	_, err = d.Client.PullImage(d.T.Context(), model.PullImageRequest{Reference: damaged}, nil)
	if model.CodeOf(err) != model.CodeInvalid {
		d.T.Errorf("berth image pull of a damaged image: %v", err)
	}
	d.Eventually("no refused image is stored", func(context.Context) error {
		if n := testdaemon.ReadLines(d.T, d.Ctr("images", "ls", "-q")); n != stored {
			return fmt.Errorf("%d images are stored, want %d as before", n, stored)
		}
		return nil
	})
}
