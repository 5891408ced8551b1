package imagearchive

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"path"
	"regexp"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// dockerManifest is the file that lists the images in a Docker archive.
const dockerManifest = "manifest.json"

// dockerFile matches the names of config and layer files in archives from Docker, and from the other tools that write
// its format: podman, crane, kaniko, jib, Bazel and Nix.
var dockerFile = regexp.MustCompile(`^(config\.json|layer\.tar|(sha256:)?[0-9a-f]{64}(\.json|\.tar|\.tar\.gz|/layer\.tar)?)$`)

// oldDockerFile matches documents that only versions of Docker before 1.10 read.
var oldDockerFile = regexp.MustCompile(`^(repositories|[0-9a-f]{64}/(json|VERSION))$`)

// dockerImage is an entry in manifest.json. Config and Layers are paths in the archive.
type dockerImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// addLink records a symlink or hard link to another file in the archive.
func (a *Archive) addLink(header *tar.Header) error {
	name := path.Clean(header.Name)
	target := path.Clean(header.Linkname)
	if header.Typeflag == tar.TypeSymlink {
		target = path.Join(path.Dir(name), header.Linkname)
	}

	if !dockerFile.MatchString(name) || !dockerFile.MatchString(target) {
		return fmt.Errorf("%w: unexpected link %.100q in archive (only links between layers are allowed)",
			ErrInvalid, header.Name)
	}
	a.links[name] = target
	return nil
}

// maxLinks limits how many links findBlob follows to reach a file.
const maxLinks = 8

// findBlob returns the descriptor of the named file, following links. Docker archives use links when several images
// share a layer. Links are resolved only within the archive, so they never lead to the host's files.
func (a *Archive) findBlob(name string) (ocispec.Descriptor, error) {
	current := path.Clean(name)
	for range maxLinks {
		if blob, ok := a.blobs[current]; ok {
			return blob, nil
		}
		target, ok := a.links[current]
		if !ok {
			break
		}
		current = target
	}

	return ocispec.Descriptor{}, fmt.Errorf("%w: archive is incomplete: %s references missing file %.100q",
		ErrInvalid, dockerManifest, name)
}

// convertDockerImages converts a "docker save" archive to the OCI format. It stores an OCI manifest for each image in
// manifest.json, and returns an index of the manifests. Importing the same image again produces the same manifest and
// digest.
func (a *Archive) convertDockerImages() (*ocispec.Index, error) {
	var images []dockerImage
	if err := a.decodeDocument(dockerManifest, &images); err != nil {
		return nil, err
	}
	if len(images) > maxImages {
		return nil, newCountError(len(images))
	}

	index := &ocispec.Index{}
	for _, image := range images {
		manifest, err := a.convertDockerImage(image)
		if err != nil {
			return nil, err
		}

		// The index gets one entry per tag. An untagged image gets one entry without a name.
		if len(image.RepoTags) == 0 {
			image.RepoTags = []string{""}
		}
		for _, tag := range image.RepoTags {
			manifest.Annotations = map[string]string{annotationName: tag}
			index.Manifests = append(index.Manifests, manifest)
		}
	}
	return index, nil
}

// convertDockerImage stores an OCI manifest for image and returns the manifest's descriptor.
func (a *Archive) convertDockerImage(image dockerImage) (ocispec.Descriptor, error) {
	config, err := a.findBlob(image.Config)
	if err != nil {
		return config, err
	}

	config.MediaType = ocispec.MediaTypeImageConfig
	manifest := ocispec.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2},
		MediaType: ocispec.MediaTypeImageManifest,
		Config:    config,
		Layers:    []ocispec.Descriptor{},
	}

	for _, name := range image.Layers {
		layer, err := a.findBlob(name)
		if err != nil {
			return layer, err
		}
		manifest.Layers = append(manifest.Layers, layer)
	}

	document, err := json.Marshal(manifest)
	if err != nil {
		return ocispec.Descriptor{}, fmt.Errorf("write image manifest: %w", err)
	}

	descriptor := ocispec.Descriptor{
		MediaType: manifest.MediaType,
		Digest:    digest.FromBytes(document),
		Size:      int64(len(document)),
	}
	err = a.storeBlob(descriptor.Digest, descriptor.Size, bytes.NewReader(document))
	return descriptor, err
}
