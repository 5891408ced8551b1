package imagearchive

import (
	"bytes"
	"fmt"
)

// Limits for images, far above the sizes of real images. A document is a JSON file of an image: an
// index, a manifest or a configuration. The number of JSON elements is limited too, because a list of empty objects needs
// a hundred times as much memory after decoding as its text.
const (
	MaxDocument = 1 << 20 // bytes

	maxElements = 16_384  // of a document
	maxEntries  = 10_000  // tar entries of an archive
	maxImages   = 128     // images of an archive
	maxPadding  = 1 << 20 // bytes after the end mark of an archive
)

// CheckSize returns an error if a document is too large to be read.
func CheckSize(name string, size int64) error {
	if size <= MaxDocument {
		return nil
	}
	return fmt.Errorf("%w: %s is too large (%d bytes, max %d)", ErrInvalid, name, size, MaxDocument)
}

// CheckElements returns an error if a document has too many JSON elements. CheckElements must be
// called before the document is decoded. It counts the commas between the elements.
func CheckElements(name string, document []byte) error {
	if elements := bytes.Count(document, []byte(",")); elements > maxElements {
		return fmt.Errorf("%w: %s has too many elements (%d, max %d)", ErrInvalid, name, elements, maxElements)
	}
	return nil
}
