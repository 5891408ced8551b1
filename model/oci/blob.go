package oci

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
)

// Blob names a part of an image: a layer, or a document that describes the image.
type Blob struct {
	Image  string `json:"image"`  // digest of the image
	Digest string `json:"digest"` // of the part
}

// BlobPart is a range of the bytes of a Blob.
type BlobPart struct {
	MediaType string `json:"media_type"`
	Size      int64  `json:"size_bytes"` // of the whole blob; 0: not known yet
	// Data has at most MaxBlobPart bytes. Data is empty at the end of the blob, and also while the sending node is
	// still downloading the next bytes.
	Data []byte `json:"-"`
	// IsSkipped is true if the sending node is pulling the image but won't fetch this layer, because the node has the
	// unpacked layer already.
	IsSkipped bool `json:"is_skipped,omitempty"`
	// NeedsRegistry is true if the receiving node must first ask the image's registry whether access is allowed.
	NeedsRegistry bool `json:"needs_registry,omitempty"`
}

// MaxBlobSources is how many nodes with the complete image are asked for a part of a blob.
const MaxBlobSources = 3

// MaxBlobPart is the largest size of BlobPart.Data.
const MaxBlobPart = 4 << 20

// MaxBlobAnswer is the largest size of a BlobPart in the form of MarshalBinary.
const MaxBlobAnswer = MaxBlobPart + 4<<10

// MarshalBinary implements encoding.BinaryMarshaler: a line of JSON, then Data.
func (p BlobPart) MarshalBinary() ([]byte, error) {
	header, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	return slices.Concat(header, []byte{'\n'}, p.Data), nil
}

// UnmarshalBinary implements encoding.BinaryUnmarshaler. Data refers to bytes of encoded.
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

// PullProgress is the progress of an image pull. The Raft log never contains the progress.
type PullProgress struct {
	Reference  string `json:"reference"`
	DoneBytes  int64  `json:"done_bytes"`
	TotalBytes int64  `json:"total_bytes"` // of the layers found so far
	Layers     int    `json:"layers"`
	LayersDone int    `json:"layers_done"`
	Unpacking  bool   `json:"unpacking,omitempty"` // all layers are downloaded
}
