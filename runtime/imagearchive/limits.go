package imagearchive

import (
	"bytes"
	"fmt"
)

// These limits are far above what real images need. A document is one of an image's JSON files: an index, a manifest or
// a config. The number of JSON elements is limited too, because decoding a list of empty objects takes a hundred times
// as much memory as its text.
const (
	MaxDocument = 1 << 20 // bytes per document

	maxElements = 16_384  // JSON elements per document
	maxEntries  = 10_000  // tar entries per archive
	maxImages   = 128     // images per archive
	maxPadding  = 1 << 20 // bytes after the end-of-archive marker
)

// CheckSize returns an error if a document is too large to be read.
func CheckSize(name string, size int64) error {
	if size <= MaxDocument {
		return nil
	}
	return fmt.Errorf("%w: %s is too large (%d bytes, max %d)", ErrInvalid, name, size, MaxDocument)
}

// CheckElements returns an error if a document has too many JSON elements, which it estimates by counting commas. Call
// it before decoding the document.
func CheckElements(name string, document []byte) error {
	if elements := bytes.Count(document, []byte(",")); elements > maxElements {
		return fmt.Errorf("%w: %s has too many elements (%d, max %d)", ErrInvalid, name, elements, maxElements)
	}
	return nil
}
