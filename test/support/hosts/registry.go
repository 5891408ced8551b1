package hosts

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	goruntime "runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"github.com/vishvananda/netns"
)

// Registry is an image registry that all of a Rack's hosts reach over one shared, slow link.
type Registry struct {
	Reference string // reference of the image that the registry serves
	Size      int64  // total size of the image's blobs, in bytes

	address string
	store   http.Handler // in-memory registry that holds the blobs and manifests
	sent    atomic.Int64 // bytes sent to clients
	rate    int64        // in bytes per second, or 0 for no limit
	link    sync.Mutex   // held while data is sent at the limited rate
	hold    sync.RWMutex // locked while blobs are held back
}

// HoldBlobs blocks all blob requests until release is called. It's safe to call release more than once.
func (g *Registry) HoldBlobs() (release func()) {
	g.hold.Lock()
	return sync.OnceFunc(g.hold.Unlock)
}

// Sent returns how many bytes the registry has sent.
func (g *Registry) Sent() int64 { return g.sent.Load() }

// ServeRegistry starts a registry that serves the image from an OCI archive until ctx is done. The hosts share a
// bandwidth of rate bytes per second. They learn about the registry the next time they start.
func (r *Rack) ServeRegistry(ctx context.Context, archive io.Reader, rate int64) (*Registry, error) {
	listener, err := r.Listen()
	if err != nil {
		return nil, fmt.Errorf("listen on the switch: %w", err)
	}

	g := &Registry{
		address: listener.Addr().String(),
		rate:    rate,
		store:   registry.New(registry.Logger(log.New(io.Discard, "", 0))),
	}

	if err := g.Push(archive); err != nil {
		return nil, errors.Join(err, listener.Close())
	}

	server := &http.Server{Handler: g, ReadHeaderTimeout: time.Minute}
	go func() {
		_ = server.Serve(listener) // always returns an error after Close
	}()
	context.AfterFunc(ctx, func() {
		_ = server.Close() // there's nothing left to do if this fails
	})

	// The hosts must be told that the registry uses plain HTTP.
	file := filepath.Join(r.dir, "berthd.toml")
	r.config.Options = append(r.config.Options, "--config", file)
	config := fmt.Appendf(nil, "[[registry]]\nhost = %q\nplain_http = true\n", g.address)
	return g, os.WriteFile(file, config, 0o600)
}

// Listen listens on a free TCP port at the address of the rack's switch, which all hosts can reach.
//
// The calling thread enters the switch's network namespace and then returns to its own. We can't use a throwaway thread
// instead, because a thread's exit kills any child process, such as a browser, that it started with Pdeathsig.
func (r *Rack) Listen() (net.Listener, error) {
	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()

	originalNS, err := netns.Get()
	if err != nil {
		return nil, err
	}
	defer func() { _ = originalNS.Close() }()

	switchNS, err := netns.GetFromName(r.name("switch"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = switchNS.Close() }()

	if err := netns.Set(switchNS); err != nil {
		return nil, err
	}

	listener, err := net.Listen("tcp", gateway+":0")
	return listener, errors.Join(err, netns.Set(originalNS))
}

// Push uploads the image from an OCI archive to the registry, and sets g.Reference to the image's name.
func (g *Registry) Push(archive io.Reader) error {
	const repository = "/v2/lab/train"

	files := map[string][]byte{}
	in := tar.NewReader(archive)
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read the archive: %w", err)
		}

		content, err := io.ReadAll(in)
		if err != nil {
			return fmt.Errorf("read the archive: %w", err)
		}
		files[path.Clean(header.Name)] = content
	}

	var index ocispec.Index
	if err := json.Unmarshal(files["index.json"], &index); err != nil || len(index.Manifests) != 1 {
		return errors.Join(errors.New("the archive must have one image"), err)
	}

	// Upload every blob except the manifest, which goes last.
	image := index.Manifests[0]
	for name, content := range files {
		if path.Dir(name) != "blobs/sha256" || path.Base(name) == image.Digest.Encoded() {
			continue
		}
		g.Size += int64(len(content))
		url := repository + "/blobs/uploads/?digest=sha256:" + path.Base(name)
		if err := g.send(http.MethodPost, url, "", content); err != nil {
			return err
		}
	}

	g.Reference = g.address + "/lab/train:1"
	manifest := files["blobs/sha256/"+image.Digest.Encoded()]
	return g.send(http.MethodPut, repository+"/manifests/1", image.MediaType, manifest)
}

// send makes a request directly to the store, bypassing the slow link.
func (g *Registry) send(method, url, contentType string, body []byte) error {
	request := httptest.NewRequest(method, url, bytes.NewReader(body))
	request.Header.Set("Content-Type", contentType)

	response := httptest.NewRecorder()
	g.store.ServeHTTP(response, request)
	if response.Code >= 300 {
		return fmt.Errorf("%s %s: %s", method, url, response.Body)
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (g *Registry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	if path.Base(path.Dir(request.URL.Path)) == "blobs" {
		// Wait here while HoldBlobs is in effect.
		g.hold.RLock()
		defer g.hold.RUnlock()

		// Unlike real registries, the store rejects open-ended ranges, so serve ranges here.
		if request.Header.Get("Range") != "" {
			whole := httptest.NewRecorder()
			g.store.ServeHTTP(whole, httptest.NewRequest(http.MethodGet, request.URL.Path, nil))
			http.ServeContent(&slowWriter{w, g}, request, "", time.Time{}, bytes.NewReader(whole.Body.Bytes()))
			return
		}
	}
	g.store.ServeHTTP(&slowWriter{w, g}, request)
}

// slowWriter writes a response at the registry's rate, and counts the bytes sent.
type slowWriter struct {
	http.ResponseWriter
	registry *Registry
}

func (w *slowWriter) Write(p []byte) (int, error) {
	g := w.registry
	if g.rate > 0 {
		g.link.Lock()
		time.Sleep(time.Duration(len(p)) * time.Second / time.Duration(g.rate))
		g.link.Unlock()
	}
	n, err := w.ResponseWriter.Write(p)
	g.sent.Add(int64(n))
	return n, err
}
