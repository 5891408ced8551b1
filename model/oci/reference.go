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

// DefaultRegistry is the registry of a reference that names none.
const DefaultRegistry = "docker.io"

// MaxReference limits the length of a reference in bytes.
const MaxReference = 512

// Reference is a parsed image reference. References are equal if they name the same image: "demo",
// "demo:latest" and "docker.io/library/demo" give the same Reference.
type Reference struct {
	registry, repository string
	tag                  string // empty if there is a digest
	digest               string
}

// ParseReference parses an image reference, such as busybox:1 or ghcr.io/lab/train:1. A tag is
// ignored if there is a digest too.
func ParseReference(text string) (Reference, error) {
	if len(text) > MaxReference {
		return Reference{}, newReferenceError(text, fmt.Sprintf("too long (max %d characters)", MaxReference))
	}

	named, err := reference.ParseNormalizedNamed(text)
	if err != nil {
		return Reference{}, newReferenceError(text, err.Error())
	}

	host := strings.ToLower(reference.Domain(named))
	if host != "localhost" && !strings.ContainsAny(host, ".:") {
		return Reference{}, newReferenceError(text, "repository names must be lowercase, and a registry host must include a dot or port")
	}

	r := Reference{registry: canonicalRegistry(host), repository: reference.Path(named)}
	if r.registry == DefaultRegistry && !strings.Contains(r.repository, "/") {
		r.repository = "library/" + r.repository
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

// ParseRegistry parses the host of a registry as it is written in references, such as ghcr.io or
// registry.lab:5000. The result is equal for all names of the same registry.
func ParseRegistry(host string) (string, error) {
	parsed, err := ParseReference(host + "/x")
	if registry := canonicalRegistry(host); err == nil && parsed.registry == registry {
		return registry, nil
	}
	return "", fmt.Errorf("invalid registry %.80q: expected a host, e.g. ghcr.io or registry.lab:5000", host)
}

// canonicalRegistry returns the name of a registry in lower case, and DefaultRegistry for all hosts
// of Docker Hub.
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

// Digest returns the digest in the reference. The digest is empty if the reference has a tag.
func (r Reference) Digest() string { return r.digest }

// WithDigest returns the reference of the image with this digest in the same repository. The error
// says that the digest is invalid, or that the reference has another digest.
func (r Reference) WithDigest(text string) (Reference, error) {
	if !IsDigest(text) {
		return Reference{}, newReferenceError(r.repository+"@"+text, "digest must be sha256 with 64 hex digits")
	}
	if r.digest != "" && r.digest != text {
		return Reference{}, newReferenceError(r.String(), fmt.Sprintf("digest doesn't match the required digest %s", text))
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

// IsSameName reports whether two texts are valid and equal references, such as python and python:latest.
func IsSameName(a, b string) bool {
	x, errX := ParseReference(a)
	y, errY := ParseReference(b)
	return errX == nil && errY == nil && x == y
}

// IsDigest reports whether text is "sha256:" and 64 hexadecimal digits.
func IsDigest(text string) bool {
	parsed := digest.Digest(text)
	return parsed.Validate() == nil && parsed.Algorithm() == digest.SHA256
}
