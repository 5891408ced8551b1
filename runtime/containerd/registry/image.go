package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/images"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
	"berth/runtime"
	"berth/runtime/imagearchive"
)

// Image is an image in a registry, in the mirrors of the registry, and on other hosts of the cluster.
type Image struct {
	FullName   string // the complete reference, with registry, and tag or digest
	StoredName string // the name under which the image is stored on this host

	name        string // the requested reference
	endpoints   []*endpoint
	connections *connections
	peers       *peers // nil: there are none
}

// Close closes the connections to the endpoints.
func (m *Image) Close() { m.connections.close() }

// Open returns an image with its endpoints. No request is sent. Close must be called.
func (c *Client) Open(ctx context.Context, source runtime.ImageSource) (*Image, error) {
	parsed, err := oci.ParseReference(source.Reference)
	stored := source.Reference
	if source.Scope != (oci.Scope{}) {
		stored = source.Scope.StoredName(parsed.String())
	}
	if err == nil && source.Digest != "" {
		parsed, err = parsed.WithDigest(source.Digest)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", runtime.ErrInvalid, err)
	}

	registry := parsed.Registry()
	hasPeers := source.Peers != nil && source.Digest != ""
	// Hosts copy the image of a workspace whatever its name is. The name of a given image has no real registry.
	if !c.allows(registry) && (!hasPeers || source.Scope == oci.Scope{}) {
		return nil, &runtime.PullError{
			Kind:   runtime.ErrDenied,
			Reason: "registry " + registry + " isn't allowed on this node",
			Advice: "Use another registry, or add this one to images.allowed_registries in berthd.toml",
		}
	}

	addresses := c.addresses(registry)
	own := addresses[len(addresses)-1]
	m := &Image{FullName: parsed.String(), StoredName: stored, name: source.Reference}
	named := source.Username != "" || c.isNamed(registry)
	m.connections = c.connect(own.hostPort(), named)
	if hasPeers {
		if err := m.addPeers(ctx, source.Peers); err != nil {
			return nil, fmt.Errorf("%w: image %s: %w", runtime.ErrInvalid, source.Reference, err)
		}
	}

	if !c.allows(registry) {
		return m, nil
	}

	for i, address := range addresses {
		e := &endpoint{
			registry: registry,
			address:  address,
			isMirror: i < len(addresses)-1,
			known:    named || registry == oci.DefaultRegistry,
		}

		login := source
		if address.hostPort() != own.hostPort() { // a mirror doesn't get the login of the registry
			login.Username = ""
			login.Password = ""
		}

		if err := e.createClients(ctx, m.connections, m.FullName, login); err != nil {
			return nil, fmt.Errorf("%w: image %s: %w", runtime.ErrInvalid, source.Reference, err)
		}

		m.endpoints = append(m.endpoints, e)
		if m.peers != nil {
			m.peers.speed.registry = append(m.peers.speed.registry, e)
		}
	}
	return m, nil
}

// tryEndpoints calls try for each mirror and then for the registry, until a call succeeds. If all
// calls fail, the result is the error of the registry.
func (m *Image) tryEndpoints(ctx context.Context, try func(*endpoint) error) error {
	var notes []string
	for _, e := range m.endpoints {
		if !e.isUsable() {
			continue
		}

		err := try(e)
		for e.isInterrupted(err) && e.progress.AwaitRetry(ctx) && !m.hasWorkingFallback(ctx, e) {
			err = try(e)
		}

		if err == nil {
			e.progress.Note()
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if hasType[*storeError](err) {
			return err
		}

		failure := e.explainError(err)
		if !e.isMirror {
			if len(notes) > 0 {
				failure.Reason += " (" + strings.Join(notes, "; ") + ")"
			}
			return failure
		}

		e.broken.Store(!errors.Is(failure, runtime.ErrNotFound))
		if e.address.host != peerHost || e.broken.Load() { // no note if other nodes just lack the image
			notes = append(notes, failure.Reason)
		}
	}
	return fmt.Errorf("%w: no other node can provide the image, and its registry isn't allowed on this node", runtime.ErrRegistry)
}

// isInterrupted reports whether the network has caused an error. Transfers between nodes resume by themselves.
func (e *endpoint) isInterrupted(err error) bool {
	if e.address.host == peerHost || hasType[*storeError](err) || errors.Is(err, errForbidden) {
		return false
	}
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout() || hasType[*net.OpError](err) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF)
}

// hasWorkingFallback tells a mirror that's down from a link that's down.
func (m *Image) hasWorkingFallback(ctx context.Context, failed *endpoint) bool {
	return slices.ContainsFunc(m.endpoints[slices.Index(m.endpoints, failed)+1:], func(e *endpoint) bool {
		_, _, err := e.resolver.Resolve(ctx, m.FullName)
		return err == nil && e.isUsable()
	})
}

// storeError is an error of the content store of this host. Another endpoint can't help.
type storeError struct{ error }

func (e *storeError) Unwrap() error { return e.error }

// Resolve returns the descriptor to which the reference of the image refers now. For an image that came from a
// registry, Resolve accepts the answer of other hosts only while the registry is unavailable. Otherwise users without a
// login could copy private images from these hosts.
func (m *Image) Resolve(ctx context.Context) (ocispec.Descriptor, error) {
	found, err := m.askForDescriptor(ctx)
	if errors.Is(err, runtime.ErrRegistry) && m.peers != nil && m.peers.needsRegistry.Load() {
		m.peers.registryDown.Store(true)
		return m.askForDescriptor(ctx)
	}
	return found, err
}

func (m *Image) askForDescriptor(ctx context.Context) (ocispec.Descriptor, error) {
	var found ocispec.Descriptor
	err := m.tryEndpoints(ctx, func(e *endpoint) error {
		_, target, err := e.resolver.Resolve(ctx, m.FullName)
		if err != nil {
			return err
		}

		switch {
		case target.MediaType == images.MediaTypeDockerSchema1Manifest:
			return fmt.Errorf("%w: Docker schema 1 images aren't supported", runtime.ErrInvalid)
		case !images.IsManifestType(target.MediaType) && !images.IsIndexType(target.MediaType):
			return fmt.Errorf("response isn't an image (media type %.50q)", target.MediaType)
		}

		found = PlainDescriptor(target)
		return imagearchive.CheckSize("manifest "+target.Digest.String(), target.Size)
	})

	if err != nil {
		return ocispec.Descriptor{}, fmt.Errorf("image %s: %w", m.name, err)
	}
	return found, nil
}

// PlainDescriptor returns the descriptor without URLs, embedded content and annotations. So an image can't
// make this host read content from elsewhere.
func PlainDescriptor(d ocispec.Descriptor) ocispec.Descriptor {
	return ocispec.Descriptor{MediaType: d.MediaType, Digest: d.Digest, Size: d.Size, Platform: d.Platform}
}
