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

// peerHost is the host in the URLs of blobs on other hosts of the cluster. peers.RoundTrip answers all requests for
// this name inside this process.
const peerHost = "peers.invalid"

const (
	peerPollInterval = 200 * time.Millisecond // between two requests for bytes that another host doesn't have yet
	// A pull asks the registry when the other hosts have sent nothing for maxPeerSilence. An imported image often has
	// no registry, so its pull waits longer, for maxImportSilence.
	maxPeerSilence   = 10 * time.Second
	maxImportSilence = resume.MaxOutage
	// partTimeout allows for an outage, and for parallel parts at the lowest bandwidth limit.
	partTimeout = 5 * time.Minute
)

// peers is an http.RoundTripper that makes the other hosts of the cluster look like one registry, so that containerd's
// client can fetch from them. If they have pulled the image from a registry, their answers have NeedsRegistry set: the
// image may be private, so the registry must confirm that this pull has access.
type peers struct {
	read   runtime.BlobReader
	source int // as in runtime.BlobReader: selects one host; 0: any host
	// registryDown is set when the registry is unavailable and can't check the access to the image. Then the other
	// hosts serve the image without this check.
	registryDown  atomic.Bool
	needsRegistry atomic.Bool // the other hosts have the image, but the registry must permit the use
	speed         speedTest
}

// addPeers adds the other hosts of the cluster as the first endpoints, like mirrors. The first endpoint stands
// for all hosts. After a failure, each of the next endpoints asks a single host. So a host that sends wrong content
// can't prevent the copy of an image that no registry has.
func (m *Image) addPeers(ctx context.Context, read runtime.BlobReader) (err error) {
	for source := range 1 + oci.MaxBlobSources {
		p := &peers{read: read, source: source}
		e := &endpoint{address: address{scheme: "https", host: peerHost, path: "/v2"}, isMirror: true, known: true}
		e.resolver = e.newResolver(&http.Client{Transport: p}, nil)
		if e.fetcher, err = e.resolver.Fetcher(ctx, m.FullName); err != nil {
			return err
		}

		if source == 0 {
			m.peers = p
		} else {
			e.after = m.endpoints[0]
		}
		m.endpoints = append(m.endpoints, e)
	}
	return nil
}

// RoundTrip implements http.RoundTripper: it answers requests for the blobs and manifests of an image, as a registry
// does. If the registry must check the access to the image, RoundTrip answers the request for the descriptor (HEAD)
// with 404, so that Resolve asks the registry.
func (t *peers) RoundTrip(request *http.Request) (*http.Response, error) {
	name := path.Base(request.URL.Path)
	offset := int64(0)
	if wanted := request.Header.Get("Range"); wanted != "" {
		if _, err := fmt.Sscanf(wanted, "bytes=%d-", &offset); err != nil {
			return nil, fmt.Errorf("range %.40q: %w", wanted, err)
		}
	}

	isDocument := request.Method == http.MethodHead || strings.Contains(request.URL.Path, "/manifests/")
	part, err := t.readPart(request.Context(), name, offset, isDocument)
	if err == nil && isDocument && offset == 0 {
		part.Size = int64(len(part.Data))
		part.MediaType, err = checkPeerDocument(name, part.Data)
	}

	if err == nil && request.Method == http.MethodHead && part.NeedsRegistry && !t.registryDown.Load() {
		t.needsRegistry.Store(true)
		err = runtime.ErrNotFound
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

	switch {
	case errors.Is(err, runtime.ErrNotFound):
		response.StatusCode = http.StatusNotFound
		return response, nil
	case err != nil:
		return nil, err
	case request.Method != http.MethodHead:
		response.Body = io.NopCloser(&peerBody{
			ctx:           request.Context(),
			peers:         t,
			name:          name,
			offset:        offset + int64(len(part.Data)),
			size:          part.Size,
			data:          bytes.NewReader(part.Data),
			began:         time.Now(),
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

// checkPeerDocument checks the digest of an index or a manifest and returns its media type. The size and the type that
// another host reports aren't trusted: with wrong values in the descriptor, the fetch would fail from every host.
func checkPeerDocument(name string, text []byte) (mediaType string, err error) {
	wanted, err := digest.Parse(name)
	if err != nil || wanted.Algorithm().FromBytes(text) != wanted {
		return "", fmt.Errorf("peer returned the wrong content for %.80q", name)
	}

	var document struct {
		MediaType string            `json:"mediaType"`
		Manifests []json.RawMessage `json:"manifests"`
	}

	if err := imagearchive.CheckElements(name, text); err != nil {
		return "", err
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

// peerBody reads a blob part by part.
type peerBody struct {
	ctx      context.Context
	peers    *peers
	name     string
	offset   int64 // after data
	size     int64
	data     *bytes.Reader
	began    time.Time
	received int64 // bytes from other hosts since began

	needsRegistry bool // false: the image was imported, and may not exist in any registry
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

// next returns the next bytes, from another host or, for a comparison of the speed, from the registry.
func (b *peerBody) next() ([]byte, error) {
	if data, err := b.peers.speed.compare(b); err != nil || len(data) > 0 {
		return data, err
	}

	part, err := b.peers.readPart(b.ctx, b.name, b.offset, false)
	switch {
	case errors.Is(err, runtime.ErrNotFound): // the host that had the blob is off; others may have the next blobs
		return nil, fmt.Errorf("%w: %w", errdefs.ErrNotFound, err)
	case err != nil:
		return nil, err
	case len(part.Data) == 0 || len(part.Data) > oci.MaxBlobPart:
		return nil, io.ErrUnexpectedEOF
	}

	b.received += int64(len(part.Data))
	return part.Data, nil
}

// readPart reads a part of a blob, and waits while the other hosts are getting the part themselves. For a
// document of an image that the registry has, readPart doesn't wait: the document is small.
func (t *peers) readPart(ctx context.Context, name string, offset int64, isDocument bool) (oci.BlobPart, error) {
	for began := time.Now(); ; {
		part, err := t.readOnce(ctx, name, offset)
		atEnd := part.Size > 0 && offset == part.Size
		if err != nil || len(part.Data) > 0 || atEnd {
			return part, err
		}

		limit := maxImportSilence
		if part.NeedsRegistry {
			limit = maxPeerSilence
		}

		switch {
		case isDocument && part.NeedsRegistry:
			return part, runtime.ErrNotFound
		case time.Since(began) >= limit:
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
