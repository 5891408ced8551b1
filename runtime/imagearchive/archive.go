// Package imagearchive reads untrusted container image tar archives.
package imagearchive

import (
	"archive/tar"
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"regexp"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/internal/message"
	"berth/model/oci"
)

// ErrInvalid means that an archive, or one of an image's JSON documents, is malformed or too large.
var ErrInvalid = errors.New("invalid")

// blobPath matches the path of a blob in an OCI image layout. SHA-256 is the only digest in use.
var blobPath = regexp.MustCompile(`^blobs/sha256/([0-9a-f]{64})$`)

// Archive reads a tar archive of images, either an OCI image layout or the output of "docker save". The archive may be
// compressed with gzip, zstd or xz. Blobs are streamed, and only the documents that list the images stay in memory.
type Archive struct {
	// Reserve, if not nil, is called with the size of each file before the file is read. An error aborts the read.
	Reserve func(size int64) error

	// StoreBlob stores one blob. known is the blob's digest, or empty if the archive doesn't give it. If StoreBlob is
	// nil, blobs are read and discarded.
	StoreBlob func(known digest.Digest, size int64, content io.Reader) error

	files *tar.Reader

	// These maps are keyed by file name. Every descriptor in blobs has a layer's media type, because what a blob is
	// isn't known until a manifest refers to it.
	documents map[string][]byte // the top-level JSON files, such as index.json
	blobs     map[string]ocispec.Descriptor
	links     map[string]string // each link's target
}

// Image is an image found in an archive.
type Image struct {
	Name   string // as written in the archive, such as demo:latest
	Target ocispec.Descriptor
}

// Read reads the whole archive and returns its images. If name isn't empty, the archive must contain exactly one image,
// which gets that name.
//
// name may start with a scope, a prefix that restricts an image to a workspace or user (see oci.Scope). The scope is
// applied to every image. If name is only a scope, the images keep their names from the archive.
func (a *Archive) Read(stream io.Reader, name string) ([]Image, error) {
	scope, name := oci.CutScope(name)
	plain, closePlain, err := Decompress(stream)
	if err != nil {
		return nil, err
	}
	defer closePlain()

	if err := a.readFiles(plain); err != nil {
		return nil, err
	}

	// An archive in Docker's format has no OCI index, so one is built from its manifest.json.
	readIndex := a.parseIndex
	if a.documents[ocispec.ImageLayoutFile] == nil && a.documents[dockerManifest] != nil {
		readIndex = a.convertDockerImages
	}

	index, err := readIndex()
	if err != nil {
		return nil, err
	}

	images, err := namedImages(index, name)
	if err != nil {
		return nil, err
	}
	if scope != "" {
		if err := addScope(scope, images); err != nil {
			return nil, err
		}
	}
	return images, nil
}

// readFiles reads every entry in the decompressed archive and stores the blobs.
func (a *Archive) readFiles(plain io.Reader) error {
	a.files = tar.NewReader(plain)
	a.documents = map[string][]byte{}
	a.blobs = map[string]ocispec.Descriptor{}
	a.links = map[string]string{}

	for entries := 0; ; entries++ {
		header, err := a.files.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return NewTarError(err)
		}
		if entries == maxEntries {
			return fmt.Errorf("%w: archive has too many entries (max %d)", ErrInvalid, maxEntries)
		}

		if a.Reserve != nil {
			if err := a.Reserve(header.Size); err != nil {
				return err
			}
		}

		if err := a.readEntry(header); err != nil {
			return err
		}
	}

	// Read the padding after the tar data, because a compressed stream's checksum is only verified at its very end.
	// CopyN returns no error only if the stream didn't end within maxPadding bytes.
	padding, err := io.CopyN(io.Discard, plain, maxPadding)
	if err == nil {
		return fmt.Errorf("%w: archive has more than %d bytes of trailing data", ErrInvalid, padding)
	}
	if err != io.EOF {
		return fmt.Errorf("%w: archive is truncated: %w", ErrInvalid, err)
	}
	return nil
}

// readEntry processes one tar entry. It rejects entries that don't belong in an image archive.
func (a *Archive) readEntry(header *tar.Header) error {
	name := path.Clean(header.Name)
	switch {
	case !filepath.IsLocal(header.Name):
		return fmt.Errorf("%w: path %.100q points outside the archive", ErrInvalid, header.Name)
	case header.Typeflag == tar.TypeDir:
		return nil
	case header.Typeflag == tar.TypeSymlink || header.Typeflag == tar.TypeLink:
		return a.addLink(header)
	case header.Typeflag != tar.TypeReg:
		return fmt.Errorf("%w: archive entry %.100q isn't a file or directory", ErrInvalid, header.Name)
	}

	if match := blobPath.FindStringSubmatch(name); match != nil {
		return a.storeFile(name, digest.NewDigestFromEncoded(digest.SHA256, match[1]), header.Size)
	}

	switch {
	case name == ocispec.ImageLayoutFile, name == ocispec.ImageIndexFile, name == dockerManifest:
		return a.readDocument(name, header.Size)
	case oldDockerFile.MatchString(name): // only Docker before 1.10 needs these files, so they are skipped
		return CheckSize(name, header.Size)
	case dockerFile.MatchString(name):
		return a.storeFile(name, "", header.Size)
	}

	return message.Errorf("%w: archive entry %.100q isn't part of an image", ErrInvalid, header.Name).
		Advise("Create the archive with docker save, not docker export")
}

// readDocument reads the current tar entry into a.documents.
func (a *Archive) readDocument(name string, size int64) error {
	if a.documents[name] != nil {
		return fmt.Errorf("%w: archive contains %s twice", ErrInvalid, name)
	}
	if err := CheckSize(name, size); err != nil {
		return err
	}

	content, err := io.ReadAll(a.files)
	if err != nil {
		return NewTarError(err)
	}

	a.documents[name] = content
	return CheckElements(name, content)
}

// parseIndex checks the OCI layout version and returns the image index.
func (a *Archive) parseIndex() (*ocispec.Index, error) {
	if a.documents[ocispec.ImageLayoutFile] == nil {
		return nil, fmt.Errorf("%w: not an image archive (no %s or %s)",
			ErrInvalid, ocispec.ImageLayoutFile, dockerManifest)
	}

	var version ocispec.ImageLayout
	if err := a.decodeDocument(ocispec.ImageLayoutFile, &version); err != nil {
		return nil, err
	}
	if version.Version != ocispec.ImageLayoutVersion {
		return nil, fmt.Errorf("%w: unsupported OCI image layout version %.100q (expected %s)",
			ErrInvalid, version.Version, ocispec.ImageLayoutVersion)
	}

	index := &ocispec.Index{}
	if err := a.decodeDocument(ocispec.ImageIndexFile, index); err != nil {
		return nil, err
	}
	return index, nil
}

func (a *Archive) decodeDocument(name string, value any) error {
	if err := json.Unmarshal(a.documents[name], value); err != nil {
		return fmt.Errorf("%w: can't parse %s in archive: %w", ErrInvalid, name, err)
	}
	return nil
}

// NewTarError wraps an error from reading a tar stream in ErrInvalid.
func NewTarError(err error) error {
	return fmt.Errorf("%w: archive is truncated or isn't a tar file: %w", ErrInvalid, err)
}

// storeFile stores the current tar entry as a blob. known is the digest from the file's name. If it's empty, storeFile
// computes the digest.
func (a *Archive) storeFile(name string, known digest.Digest, size int64) error {
	buffered := bufio.NewReader(a.files)
	blob := ocispec.Descriptor{
		MediaType: ocispec.MediaTypeImageLayer + string(detectCompression(buffered)),
		Digest:    known,
		Size:      size,
	}

	var content io.Reader = buffered
	sum := digest.SHA256.Digester()
	if known == "" {
		content = io.TeeReader(buffered, sum.Hash())
	}
	if err := a.storeBlob(known, size, content); err != nil {
		return err
	}

	if known == "" {
		blob.Digest = sum.Digest()
	}
	a.blobs[name] = blob
	return nil
}

// storeBlob passes content to a.StoreBlob, or discards it if that's nil.
func (a *Archive) storeBlob(known digest.Digest, size int64, content io.Reader) error {
	if a.StoreBlob != nil {
		return a.StoreBlob(known, size, content)
	}
	if _, err := io.Copy(io.Discard, content); err != nil {
		return NewTarError(err)
	}
	return nil
}
