package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/internal/resume"
	"berth/internal/words"
	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/imagearchive"
)

// peerHost is the placeholder host name in URLs for blobs on other nodes. It's never looked up, because
// peers.RoundTrip answers those requests in process.
const peerHost = "peers.invalid"

const (
	// peerPollInterval is how often a pull asks for data that another node hasn't received yet.
	peerPollInterval = 200 * time.Millisecond

	// A pull falls back to the registry when the other nodes have sent nothing for maxPeerSilence. An imported image
	// often isn't in any registry, so its pull waits for the longer maxImportSilence.
	maxPeerSilence   = 10 * time.Second
	maxImportSilence = resume.MaxOutage

	// partTimeout limits one request to another node. It's long enough to outlast a network outage, or to share the
	// lowest bandwidth limit with parallel requests.
	partTimeout = 5 * time.Minute
)

// peers is an http.RoundTripper that makes the cluster's other nodes look like one registry, so that containerd's
// client can fetch from them. The nodes serve each blob in chunks, called parts.
//
// If the nodes pulled the image from a registry, their parts have NeedsRegistry set. Such an image may be private, so
// the registry must confirm that this pull has access to it.
type peers struct {
	read runtime.BlobReader

	// source is passed to read. It's anyPeer, or a number from 1 to oci.MaxBlobSources that selects a single node.
	source int

	// registryDown is set when the registry is unavailable and can't check access to the image. The other nodes then
	// serve the image without that check.
	registryDown atomic.Bool

	// needsRegistry is set when the other nodes have the image, but the registry must confirm access to it.
	needsRegistry atomic.Bool

	speed speedTest // compares the speed of the other nodes with that of the registry
}

// anyPeer is the value of peers.source that reads from any node.
const anyPeer = 0

// addPeers adds the other nodes as the first endpoints, like mirrors. The first endpoint reads from any node. If it
// fails, each of the following ones asks a single node. That way, one node that sends corrupt data can't block copying
// an image that no registry has.
func (m *Image) addPeers(ctx context.Context, read runtime.BlobReader) (err error) {
	for source := range 1 + oci.MaxBlobSources {
		p := &peers{read: read, source: source}
		e := &endpoint{address: address{scheme: "https", host: peerHost, path: "/v2"}, isMirror: true, known: true}
		e.resolver = e.newResolver(&http.Client{Transport: p}, nil)
		e.fetcher, err = e.resolver.Fetcher(ctx, m.FullName)
		if err != nil {
			return err
		}

		if source == anyPeer {
			m.peers = p
		} else {
			e.after = m.endpoints[0] // a fallback for the endpoint that reads from any node
		}
		m.endpoints = append(m.endpoints, e)
	}
	return nil
}

// RoundTrip implements http.RoundTripper. It answers requests for an image's blobs and manifests the way a registry
// would.
func (t *peers) RoundTrip(request *http.Request) (*http.Response, error) {
	name := path.Base(request.URL.Path) // the blob's digest
	offset := int64(0)
	if wanted := request.Header.Get("Range"); wanted != "" {
		if _, err := fmt.Sscanf(wanted, "bytes=%d-", &offset); err != nil {
			return nil, fmt.Errorf("range %.40q: %w", wanted, err)
		}
	}

	response := &http.Response{
		StatusCode: http.StatusOK,
		Proto:      "HTTP/1.1",
		ProtoMajor: 1,
		ProtoMinor: 1,
		Header:     http.Header{},
		Body:       http.NoBody,
		Request:    request,
	}

	// A document is an index or a manifest. Only documents are requested with HEAD.
	head := request.Method == http.MethodHead
	isDocument := head || strings.Contains(request.URL.Path, "/manifests/")
	part, err := t.readPart(request.Context(), name, offset, isDocument)
	if errors.Is(err, runtime.ErrNotFound) {
		response.StatusCode = http.StatusNotFound
		return response, nil
	}
	if err != nil {
		return nil, err
	}

	// A document must arrive whole in the first part. Take its size and type from the verified content.
	if isDocument && offset == 0 {
		part.Size = int64(len(part.Data))
		part.MediaType, err = checkPeerDocument(name, part.Data)
		if err != nil {
			return nil, err
		}
	}

	// containerd starts a pull by resolving the image's name with a HEAD request. If the registry has to check access
	// to the image, answer 404, so that containerd moves on to the registry.
	if head && part.NeedsRegistry && !t.registryDown.Load() {
		t.needsRegistry.Store(true)
		response.StatusCode = http.StatusNotFound
		return response, nil
	}

	if !head {
		response.Body = io.NopCloser(&peerBody{
			ctx:           request.Context(),
			peers:         t,
			name:          name,
			offset:        offset + int64(len(part.Data)),
			size:          part.Size,
			data:          bytes.NewReader(part.Data),
			start:         time.Now(),
			needsRegistry: part.NeedsRegistry,
		})
	}

	if offset > 0 {
		response.StatusCode = http.StatusPartialContent
		response.Header.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", offset, part.Size-1, part.Size))
	}

	response.ContentLength = part.Size - offset
	response.Header.Set("Content-Length", strconv.FormatInt(response.ContentLength, 10))
	response.Header.Set("Content-Type", part.MediaType)
	response.Header.Set("Docker-Content-Digest", name)
	return response, nil
}

// checkPeerDocument verifies the digest of an index or manifest, and returns its media type. The size and type that
// another node reports can't be trusted. If wrong values got into the descriptor, the fetch would fail from every node.
func checkPeerDocument(name string, text []byte) (mediaType string, err error) {
	wanted, err := digest.Parse(name)
	if err != nil || wanted.Algorithm().FromBytes(text) != wanted {
		return "", fmt.Errorf("peer returned the wrong content for %.80q", name)
	}

	if err := imagearchive.CheckElements(name, text); err != nil {
		return "", err
	}

	var document struct {
		MediaType string            `json:"mediaType"`
		Manifests []json.RawMessage `json:"manifests"`
	}
	if err := json.Unmarshal(text, &document); err != nil {
		return "", fmt.Errorf("document %s: %w", name, err)
	}

	switch {
	case document.MediaType != "":
		return document.MediaType, nil
	case document.Manifests != nil:
		return ocispec.MediaTypeImageIndex, nil
	}
	return ocispec.MediaTypeImageManifest, nil
}

// peerBody is a response body that reads a blob from other nodes, one part at a time.
type peerBody struct {
	ctx    context.Context
	peers  *peers
	name   string        // the blob's digest
	offset int64         // where the next part starts
	size   int64         // size of the whole blob
	data   *bytes.Reader // the unread data of the current part

	// The speed test uses these to calculate how fast the other nodes are.
	start    time.Time
	received int64 // bytes received from other nodes since start

	// needsRegistry is false if the image was imported, in which case it may not exist in any registry.
	needsRegistry bool
}

func (b *peerBody) Read(p []byte) (int, error) {
	if b.data.Len() == 0 && b.offset < b.size {
		data, err := b.next()
		if err != nil {
			return 0, err
		}
		b.data.Reset(data)
		b.offset += int64(len(data))
	}
	return b.data.Read(p)
}

// next returns the blob's next part. It normally comes from another node, but during a speed test it comes from the
// registry.
func (b *peerBody) next() ([]byte, error) {
	fromRegistry, err := b.peers.speed.compare(b) // empty unless the speed test has read this part
	if err != nil || len(fromRegistry) > 0 {
		return fromRegistry, err
	}

	const isDocument = false // RoundTrip reads documents
	part, err := b.peers.readPart(b.ctx, b.name, b.offset, isDocument)
	switch {
	case errors.Is(err, runtime.ErrNotFound):
		// The node that had this blob is down. Other nodes may still have the remaining blobs.
		return nil, fmt.Errorf("%w: %w", errdefs.ErrNotFound, err)
	case err != nil:
		return nil, err
	case len(part.Data) == 0 || len(part.Data) > oci.MaxBlobPart:
		return nil, io.ErrUnexpectedEOF
	}

	b.received += int64(len(part.Data))
	return part.Data, nil
}

// readPart reads part of a blob, waiting if the other nodes are still downloading it themselves.
func (t *peers) readPart(ctx context.Context, name string, offset int64, isDocument bool) (oci.BlobPart, error) {
	start := time.Now()
	for {
		part, err := t.readOnce(ctx, name, offset)
		atEnd := part.Size > 0 && offset == part.Size
		if err != nil || len(part.Data) > 0 || atEnd {
			return part, err
		}

		// The other nodes don't have this part yet. Whether to wait depends on whether the registry can step in.
		registryHasIt := part.NeedsRegistry // false for an imported image
		if isDocument && registryHasIt {
			return part, runtime.ErrNotFound // documents are small enough to get from the registry
		}

		limit := maxImportSilence
		if registryHasIt {
			limit = maxPeerSilence
		}
		if time.Since(start) >= limit {
			return part, fmt.Errorf("no data received for %s", words.Duration(limit))
		}

		select {
		case <-ctx.Done():
			return part, ctx.Err()
		case <-time.After(peerPollInterval):
		}
	}
}

// readOnce sends one request, with a time limit.
func (t *peers) readOnce(ctx context.Context, name string, offset int64) (oci.BlobPart, error) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	return t.read(ctx, name, offset, t.source)
}
