// Package imagearchive reads tar archives of container images, which are hostile input.
package imagearchive

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
)

// ErrInvalid reports that an archive or a document of an image is invalid or too large.
var ErrInvalid = errors.New("invalid")

// Limits for images, far above the sizes of real images. A document is a JSON file of an image: an
// index, a manifest or a configuration. The number of JSON elements is limited too, because the
// decoded form of "{}," needs a hundred times as much memory as the text.
const (
	MaxDocument = 1 << 20 // bytes

	maxElements = 16_384  // of a document
	maxEntries  = 10_000  // tar entries of an archive
	maxImages   = 128     // images of an archive
	maxPadding  = 1 << 20 // bytes after the end mark of an archive
)

// blobPath matches the path of a blob in an OCI image layout. SHA-256 is the only digest in use.
var blobPath = regexp.MustCompile(`^blobs/sha256/([0-9a-f]{64})$`)

// Archive reads a tar archive of images: an OCI image layout, or the format of "docker save". The
// archive may be compressed with gzip, zstd or xz. Only the lists of images stay in memory.
type Archive struct {
	Reserve func(size int64) error // called before each file is read; nil: not called
	// StoreBlob stores a blob of this size. The digest is empty if the archive doesn't name it. If
	// StoreBlob is nil, blobs are read but not stored.
	StoreBlob func(known digest.Digest, size int64, content io.Reader) error

	files     *tar.Reader
	documents map[string][]byte             // by file name
	blobs     map[string]ocispec.Descriptor // by file name; each blob has the media type of a layer
	links     map[string]string             // file name → file name
}

// Image is an image of an archive.
type Image struct {
	Name   string // as in the archive, such as demo:latest
	Target ocispec.Descriptor
}

// Read reads the whole archive and returns its images. If name isn't empty, the archive must have exactly one image,
// which gets this name. name may begin with a scope, as in Scope.StoredName; then all images get this scope. If nothing
// follows the scope, the images keep their names from the archive.
func (a *Archive) Read(stream io.Reader, name string) ([]Image, error) {
	scope, name := oci.CutScope(name)
	plain, closePlain, err := decompress(stream)
	if err != nil {
		return nil, err
	}
	defer closePlain()
	if err := a.readFiles(plain); err != nil {
		return nil, err
	}
	readIndex := a.parseIndex
	if a.documents[ocispec.ImageLayoutFile] == nil && a.documents[dockerManifest] != nil {
		readIndex = a.convertDockerImages
	}
	index, err := readIndex()
	if err != nil {
		return nil, err
	}
	images, err := namedImages(index, name)
	if err == nil && scope != "" {
		err = addScope(scope, images)
	}
	if err != nil {
		return nil, err
	}
	return images, nil
}

// readFiles reads the whole archive, and stores its blobs.
func (a *Archive) readFiles(plain io.Reader) error {
	a.files, a.documents = tar.NewReader(plain), map[string][]byte{}
	a.blobs, a.links = map[string]ocispec.Descriptor{}, map[string]string{}
	for entries := 0; ; entries++ {
		header, err := a.files.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return NewTarError(err)
		}
		if entries == maxEntries {
			return fmt.Errorf("%w: the archive has more than %d entries", ErrInvalid, maxEntries)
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
	// The checksum of a compressed stream comes after the padding, so the padding must be read.
	padding, err := io.CopyN(io.Discard, plain, maxPadding)
	if err == nil {
		return fmt.Errorf("%w: the archive has more than %d bytes after its end mark", ErrInvalid, padding)
	}
	if err != io.EOF {
		return fmt.Errorf("%w: the archive is incomplete: %w", ErrInvalid, err)
	}
	return nil
}

// readEntry processes an entry of the archive. An entry that doesn't belong to an archive of images is
// an error.
func (a *Archive) readEntry(header *tar.Header) error {
	name := path.Clean(header.Name)
	switch {
	case !filepath.IsLocal(header.Name):
		return fmt.Errorf("%w: the archive contains the path %.100q, which is outside of the archive", ErrInvalid, header.Name)
	case header.Typeflag == tar.TypeDir:
		return nil
	case header.Typeflag == tar.TypeSymlink || header.Typeflag == tar.TypeLink:
		return a.addLink(header)
	case header.Typeflag != tar.TypeReg:
		return fmt.Errorf("%w: %.100q in the archive is neither a file nor a directory", ErrInvalid, header.Name)
	}
	if blob := blobPath.FindStringSubmatch(name); blob != nil {
		return a.storeFile(name, digest.NewDigestFromEncoded(digest.SHA256, blob[1]), header.Size)
	}
	switch {
	case name == ocispec.ImageLayoutFile, name == ocispec.ImageIndexFile, name == dockerManifest:
		return a.readDocument(name, header.Size)
	case oldDockerFile.MatchString(name):
		return CheckSize(name, header.Size)
	case dockerFile.MatchString(name):
		return a.storeFile(name, "", header.Size)
	}
	return fmt.Errorf("%w: the archive contains %.100q, which isn't part of an image. An archive of \"docker export\" has only files; use \"docker save\"",
		ErrInvalid, header.Name)
}

func (a *Archive) readDocument(name string, size int64) error {
	if a.documents[name] != nil {
		return fmt.Errorf("%w: the archive contains %s twice", ErrInvalid, name)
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

// parseIndex checks the version of the layout and returns the image index.
func (a *Archive) parseIndex() (*ocispec.Index, error) {
	var version ocispec.ImageLayout
	if a.documents[ocispec.ImageLayoutFile] == nil {
		return nil, fmt.Errorf("%w: the archive has neither %s nor %s, so it contains no image", ErrInvalid, ocispec.ImageLayoutFile, dockerManifest)
	}
	if err := a.decodeDocument(ocispec.ImageLayoutFile, &version); err != nil {
		return nil, err
	}
	if version.Version != ocispec.ImageLayoutVersion {
		return nil, fmt.Errorf("%w: the archive is an OCI image layout of version %.100q, not %s",
			ErrInvalid, version.Version, ocispec.ImageLayoutVersion)
	}
	index := &ocispec.Index{}
	return index, a.decodeDocument(ocispec.ImageIndexFile, index)
}

func (a *Archive) decodeDocument(name string, value any) error {
	if err := json.Unmarshal(a.documents[name], value); err != nil {
		return fmt.Errorf("%w: %s of the archive can't be read: %w", ErrInvalid, name, err)
	}
	return nil
}

// NewTarError returns the error for an archive whose stream has failed with err.
func NewTarError(err error) error {
	return fmt.Errorf("%w: the archive isn't a complete tar file: %w", ErrInvalid, err)
}

// namedImages returns the images of an index with their names: name, or the names in the
// annotations.
func namedImages(index *ocispec.Index, name string) ([]Image, error) {
	if count := len(index.Manifests); count == 0 || count > maxImages {
		return nil, newCountError(count)
	}
	if name != "" {
		first := index.Manifests[0]
		if slices.ContainsFunc(index.Manifests, func(d ocispec.Descriptor) bool { return d.Digest != first.Digest }) {
			return nil, fmt.Errorf("%w: the archive contains %d images, so they can't all be named %s; leave out the name", ErrInvalid, len(index.Manifests), name)
		}
		index.Manifests = index.Manifests[:1]
	}
	var found []Image
	taken := map[oci.Reference]bool{}
	for _, manifest := range index.Manifests {
		image := Image{Name: cmp.Or(name, manifest.Annotations[annotationName], manifest.Annotations[ocispec.AnnotationRefName]), Target: manifest}
		image.Target.Annotations = nil
		parsed, err := oci.ParseReference(image.Name)
		switch {
		case image.Name == "":
			return nil, fmt.Errorf("%w: the archive contains an image without a name; give it a name such as demo:latest (--name)", ErrInvalid)
		case err != nil:
			return nil, fmt.Errorf("%w: %.100q can't be the name of an image; give it a name such as demo:latest: %w", ErrInvalid, image.Name, err)
		case parsed.Digest() != "" && parsed.Digest() != manifest.Digest.String():
			return nil, fmt.Errorf("%w: the image has digest %.100s, not that of its name %s", ErrInvalid, manifest.Digest, image.Name)
		case taken[parsed]:
			return nil, fmt.Errorf("%w: the archive gives the name %s to more than one image", ErrInvalid, image.Name)
		}
		taken[parsed] = true
		found = append(found, image)
	}
	return found, nil
}

func newCountError(count int) error {
	return fmt.Errorf("%w: the archive contains %d images; 1 to %d are allowed", ErrInvalid, count, maxImages)
}

// annotationName is the annotation in which containerd and Docker store the complete name.
const annotationName = "io.containerd.image.name"

// CheckSize returns an error if a document is too large to be read.
func CheckSize(name string, size int64) error {
	if size <= MaxDocument {
		return nil
	}
	return fmt.Errorf("%w: %s has %d bytes, more than the %d that any image needs", ErrInvalid, name, size, MaxDocument)
}

// CheckElements returns an error if a document has too many JSON elements. CheckElements must be
// called before the document is decoded. It counts the commas between the elements.
func CheckElements(name string, document []byte) error {
	if elements := bytes.Count(document, []byte(",")); elements > maxElements {
		return fmt.Errorf("%w: %s has %d elements, more than the %d that any image needs", ErrInvalid, name, elements, maxElements)
	}
	return nil
}

// addScope adds a scope to the names of images.
func addScope(scope string, images []Image) error {
	for i := range images {
		reference, err := oci.ParseReference(images[i].Name)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		images[i].Name = scope + oci.ScopeEnd + reference.String()
		if len(images[i].Name) > oci.MaxReference {
			return fmt.Errorf("%w: the name %.100s of an image is too long; give it a shorter name (--name)", ErrInvalid, reference)
		}
	}
	return nil
}
