package imagestore

import (
	"bytes"
	"context"
	"encoding/json"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/internal/secretscan"
	"berth/runtime/imagearchive"
)

// secretsLabel is the image config label that records, as JSON, where secrets were found when a container was saved as
// this image or as one that it's built on. A finding stays after the secret and the container are deleted. It even
// stays after a later save deletes the file, because the lower layer still contains the file.
const secretsLabel = "berth.secrets"

// newScanner returns a scanner that starts out with the findings recorded in an image's config.
func newScanner(config *ocispec.Image, search secretscan.Search) *secretscan.Scanner {
	var recorded []secretscan.Finding
	_ = json.Unmarshal([]byte(config.Config.Labels[secretsLabel]), &recorded) // most images have no such label

	scanner := secretscan.NewScanner(search)
	for _, finding := range recorded {
		scanner.Add(finding)
	}
	return scanner
}

// recordSecrets scans an image's new layer, and adds what it finds to the config's secretsLabel. It returns all of the
// image's findings, including earlier ones.
func (s *Store) recordSecrets(
	ctx context.Context, config *ocispec.Image, layer ocispec.Descriptor, search secretscan.Search,
) ([]secretscan.Finding, error) {
	scanner := newScanner(config, search)
	if !search.IsEmpty() {
		if err := s.scanLayer(ctx, scanner, layer); err != nil {
			return nil, err
		}
	}

	if len(scanner.Findings()) == 0 {
		return nil, nil
	}

	label, err := json.Marshal(scanner.Findings())
	if err != nil {
		return nil, err
	}

	if config.Config.Labels == nil {
		config.Config.Labels = map[string]string{}
	}
	config.Config.Labels[secretsLabel] = string(label)
	return scanner.Findings(), nil
}

// SearchImage looks for secrets in an image. If the image's secretsLabel already lists findings, it returns those.
// Otherwise, it scans the image's config and all its layers.
func (s *Store) SearchImage(
	ctx context.Context, image images.Image, search secretscan.Search,
) ([]secretscan.Finding, error) {
	config, err := s.ReadConfig(ctx, image)
	if err != nil {
		return nil, err
	}

	scanner := newScanner(&config, search)
	if search.IsEmpty() || len(scanner.Findings()) > 0 {
		return scanner.Findings(), nil
	}

	manifest, err := images.Manifest(ctx, s.client.ContentStore(), image.Target, hostPlatform)
	if err != nil {
		return nil, err
	}

	document, err := content.ReadBlob(ctx, s.client.ContentStore(), manifest.Config)
	if err != nil {
		return scanner.Findings(), err
	}
	err = scanner.Scan(ctx, "the image's environment variables or history", bytes.NewReader(document))
	if err != nil {
		return scanner.Findings(), err
	}

	for _, layer := range manifest.Layers {
		if err := s.scanLayer(ctx, scanner, layer); err != nil {
			return scanner.Findings(), err
		}
	}
	return scanner.Findings(), nil
}

// scanLayer scans a layer for secrets. It reads the tar stream without extracting it, so the untrusted file names are
// never used as paths.
func (s *Store) scanLayer(ctx context.Context, scanner *secretscan.Scanner, layer ocispec.Descriptor) error {
	blob, err := s.client.ContentStore().ReaderAt(ctx, layer)
	if err != nil {
		return s.client.WrapError(err, "read layer %s", layer.Digest)
	}
	defer blob.Close()

	plain, closePlain, err := imagearchive.Decompress(content.NewReader(blob))
	if err != nil {
		return err
	}
	defer closePlain()

	return scanner.ScanTar(ctx, plain)
}
