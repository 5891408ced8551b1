package oci

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
)

// Blob identifies one piece of an image: a layer, or a document that describes the image.
type Blob struct {
	Image  string `json:"image"`  // the image's digest
	Digest string `json:"digest"` // the blob's own digest
}

// BlobPart is a byte range of a Blob. Nodes fetch images from each other in these parts.
type BlobPart struct {
	MediaType string `json:"media_type"`
	Size      int64  `json:"size_bytes"` // size of the whole blob, or 0 if it isn't known yet
	// Data holds up to MaxBlobPart bytes. It's empty at the end of the blob, and also while the sending node is still
	// downloading the next bytes.
	Data []byte `json:"-"`
	// IsSkipped is true if the sending node is pulling the image but won't fetch this layer, because it already has
	// the layer unpacked.
	IsSkipped bool `json:"is_skipped,omitempty"`
	// NeedsRegistry is true if the receiving node must first ask the image's registry whether access is allowed.
	NeedsRegistry bool `json:"needs_registry,omitempty"`
}

// MaxBlobSources limits how many other nodes are asked for a part of a blob, among those that have the complete image.
const MaxBlobSources = 3

// MaxBlobPart is the maximum size of BlobPart.Data.
const MaxBlobPart = 4 << 20

// MaxBlobResponse is the maximum size of a BlobPart as encoded by MarshalBinary. It allows 4 KiB for the JSON header.
const MaxBlobResponse = MaxBlobPart + 4<<10

// MarshalBinary implements encoding.BinaryMarshaler. The encoding is a line of JSON followed by Data.
func (p BlobPart) MarshalBinary() ([]byte, error) {
	header, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	return slices.Concat(header, []byte{'\n'}, p.Data), nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler. Data aliases encoded instead of copying it.
func (p *BlobPart) UnmarshalBinary(encoded []byte) error {
	header, data, found := bytes.Cut(encoded, []byte{'\n'})
	if !found {
		return errors.New("blob part is missing its header")
	}
	if err := json.Unmarshal(header, p); err != nil {
		return err
	}
	p.Data = data
	return nil
}

// PullProgress is the progress of an image pull. It's never written to the Raft log.
type PullProgress struct {
	Reference  string `json:"reference"`
	DoneBytes  int64  `json:"done_bytes"`
	TotalBytes int64  `json:"total_bytes"` // total size of the layers discovered so far
	Layers     int    `json:"layers"`
	LayersDone int    `json:"layers_done"`
	Unpacking  bool   `json:"unpacking,omitempty"` // all layers are downloaded
}
