package simhost

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"

	"berth/internal/secretscan"
	"berth/model"
	"berth/model/oci"
)

// imageOf makes up an image for a reference. The demo never contacts a registry.
func imageOf(reference string) model.NodeImage {
	return model.NodeImage{
		Reference: reference,
		Digest:    fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(reference))),
		Size:      int64(1e9 + 6e9*noise(seedOf(reference), 0)), // 1 to 7 GB
		Pulled:    true,
	}
}

// ResolveImage implements [model.NodeService]. Every image exists.
func (h *Host) ResolveImage(_ context.Context, source model.ImageSource) (string, error) {
	return imageOf(source.Reference).Digest, nil
}

// PullImage implements [model.NodeService], and always fails.
func (h *Host) PullImage(context.Context, model.ImageSource, func(oci.PullProgress)) (model.NodeImage, error) {
	return model.NodeImage{}, errNoDisk
}

// Pulling implements [model.NodeService]. No pull is ever in progress, because simulated runs don't need their images.
func (h *Host) Pulling(string) (oci.PullProgress, bool) { return oci.PullProgress{}, false }

// ImportImage implements [model.NodeService], and always fails.
func (h *Host) ImportImage(context.Context, io.Reader, string, ...string) ([]model.NodeImage, error) {
	return nil, errNoDisk
}

// SaveImage implements [model.NodeService], and always fails.
func (h *Host) SaveImage(context.Context, model.SaveInstruction) (model.SavedImage, error) {
	return model.SavedImage{}, errNoDisk
}

// FindSecrets implements [model.NodeService]. Simulated files have no secrets.
func (h *Host) FindSecrets(context.Context, model.SecretSearch) ([]secretscan.Finding, error) {
	return nil, nil
}

// SpaceForSave implements [model.NodeService], and always fails.
func (h *Host) SpaceForSave(context.Context, oci.SpaceRequest) (oci.Space, error) {
	return oci.Space{}, errNoDisk
}

// PublishImage implements [model.NodeService], and always fails.
func (h *Host) PublishImage(context.Context, string, string, ...string) (model.NodeImage, error) {
	return model.NodeImage{}, errNoDisk
}

// RemoveImage implements [model.NodeService], and always fails.
func (h *Host) RemoveImage(context.Context, string, ...string) error { return errNoDisk }

// ReadBlob implements [model.NodeService], and always fails.
func (h *Host) ReadBlob(context.Context, oci.Blob, int64) (oci.BlobPart, error) {
	return oci.BlobPart{}, errNoDisk
}
