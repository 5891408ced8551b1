// Package oci defines container image references, scopes and blobs. All packages use its parser, so a reference means
// the same thing everywhere.
package oci

import (
	"fmt"
	"path"
	"strings"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
)

// DefaultRegistry is the registry for references that don't specify one.
const DefaultRegistry = "docker.io"

// MaxReference limits the length of a reference in bytes.
const MaxReference = 512

// Reference is a parsed image reference. References that name the same image compare equal, so "demo", "demo:latest"
// and "docker.io/library/demo" all parse to the same Reference.
type Reference struct {
	registry, repository string
	tag                  string // empty if there is a digest
	digest               string
}

// ParseReference parses an image reference, such as busybox:1 or ghcr.io/lab/train:1. If it has both a tag and a
// digest, the tag is ignored.
func ParseReference(text string) (Reference, error) {
	if len(text) > MaxReference {
		return Reference{}, newReferenceError(text, fmt.Sprintf("too long (max %d characters)", MaxReference))
	}

	named, err := reference.ParseNormalizedNamed(text)
	if err != nil {
		return Reference{}, newReferenceError(text, err.Error())
	}

	// The parser treats a first component with uppercase letters, as in "Lab/train", as a registry host. Reject that.
	host := strings.ToLower(reference.Domain(named))
	if host != "localhost" && !strings.ContainsAny(host, ".:") {
		return Reference{}, newReferenceError(text,
			"repository names must be lowercase, and a registry host must include a dot or port")
	}

	r := Reference{registry: canonicalRegistry(host), repository: reference.Path(named)}
	if r.registry == DefaultRegistry && !strings.Contains(r.repository, "/") {
		r.repository = "library/" + r.repository // Docker Hub's namespace for official images
	}
	if digested, ok := named.(reference.Digested); ok {
		return r.WithDigest(digested.Digest().String())
	}

	r.tag = "latest"
	if tagged, ok := named.(reference.Tagged); ok {
		r.tag = tagged.Tag()
	}
	return r, nil
}

func newReferenceError(text, reason string) error {
	return fmt.Errorf("invalid image reference %.100q: %.200s", text, reason)
}

// ParseRegistry parses a registry host as it's written in references, such as ghcr.io or registry.lab:5000. All names
// for the same registry give the same result.
func ParseRegistry(host string) (string, error) {
	// Parse a dummy reference that starts with host. If host is valid, it ends up as the registry and not in the path.
	registry := canonicalRegistry(host)
	parsed, err := ParseReference(host + "/x")
	if err != nil || parsed.registry != registry {
		return "", fmt.Errorf("invalid registry %.80q: expected a host, e.g. ghcr.io or registry.lab:5000", host)
	}
	return registry, nil
}

// canonicalRegistry lowercases a registry host, and maps all of Docker Hub's hosts to DefaultRegistry.
func canonicalRegistry(host string) string {
	host = strings.ToLower(host)
	switch host {
	case "index.docker.io", "registry-1.docker.io", "registry.hub.docker.com":
		return DefaultRegistry
	}
	return host
}

// Registry returns the host of the registry, such as docker.io or registry.lab:5000.
func (r Reference) Registry() string { return r.registry }

// Repository returns the registry and the path of the image, such as ghcr.io/lab/train.
func (r Reference) Repository() string { return r.registry + "/" + r.repository }

// Name returns the last part of the repository, such as train for ghcr.io/lab/train:1.
func (r Reference) Name() string { return path.Base(r.repository) }

// Digest returns the reference's digest, or "" if it has a tag instead.
func (r Reference) Digest() string { return r.digest }

// WithDigest returns a reference to the image with the given digest in the same repository. It fails if the digest is
// invalid, or if r already has a different one.
func (r Reference) WithDigest(text string) (Reference, error) {
	if !IsDigest(text) {
		return Reference{}, newReferenceError(r.repository+"@"+text, "digest must be sha256 with 64 hex digits")
	}
	if r.digest != "" && r.digest != text {
		reason := fmt.Sprintf("digest doesn't match the required digest %s", text)
		return Reference{}, newReferenceError(r.String(), reason)
	}

	r.tag = ""
	r.digest = text
	return r, nil
}

// String returns the complete reference, such as docker.io/library/busybox:latest.
func (r Reference) String() string {
	if r.digest != "" {
		return r.Repository() + "@" + r.digest
	}
	return r.Repository() + ":" + r.tag
}

// IsSameName reports whether a and b are valid references to the same image, such as python and python:latest.
func IsSameName(a, b string) bool {
	x, errX := ParseReference(a)
	y, errY := ParseReference(b)
	return errX == nil && errY == nil && x == y
}

// IsDigest reports whether text is "sha256:" followed by 64 hex digits.
func IsDigest(text string) bool {
	parsed := digest.Digest(text)
	return parsed.Validate() == nil && parsed.Algorithm() == digest.SHA256
}

// shortDigest returns the first 12 hex digits of a digest, for use in a tag.
func shortDigest(full string) string {
	_, hex, _ := strings.Cut(full, ":")
	return hex[:min(len(hex), 12)]
}
