package imagearchive

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/model/oci"
)

func TestValuesAtLimits(t *testing.T) {
	images := func(count int) error {
		index := &ocispec.Index{Manifests: make([]ocispec.Descriptor, count)}
		_, err := namedImages(index, "demo")
		return err
	}
	dockerImages := func(count int) error {
		list := "[" + strings.Join(slices.Repeat([]string{`{"Config":"c"}`}, count), ",") + "]"
		a := &Archive{documents: map[string][]byte{dockerManifest: []byte(list)}, blobs: map[string]ocispec.Descriptor{"c": {}}}
		_, err := a.convertDockerImages()
		return err
	}
	layout := func(version string) error {
		a := &Archive{documents: map[string][]byte{
			ocispec.ImageLayoutFile: []byte(`{"imageLayoutVersion":"` + version + `"}`), ocispec.ImageIndexFile: []byte("{}"),
		}}
		_, err := a.parseIndex()
		return err
	}
	scoped := func(length int) error {
		const name = "r.lab/a:1"
		return addScope(strings.Repeat("w", length-len(oci.ScopeEnd+name)), []Image{{Name: name}})
	}
	withDigest := func(algorithm digest.Algorithm) error {
		_, err := oci.Reference{}.WithDigest(string(algorithm) + ":" + strings.Repeat("0", 2*algorithm.Size()))
		return err
	}
	commas := bytes.Repeat([]byte(","), maxElements+1)
	for name, c := range map[string]struct{ allowed, refused error }{
		"size of a document": {CheckSize("a", MaxDocument), CheckSize("a", MaxDocument+1)},
		"elements":           {CheckElements("a", commas[1:]), CheckElements("a", commas)},
		"images":             {images(maxImages), images(maxImages + 1)},
		"images of Docker":   {dockerImages(maxImages), dockerImages(maxImages + 1)},
		"version":            {layout(ocispec.ImageLayoutVersion), layout("2.0.0")},
		"name with a scope":  {scoped(oci.MaxReference), scoped(oci.MaxReference + 1)},
		"digest":             {withDigest(digest.SHA256), withDigest(digest.SHA512)},
	} {
		if c.allowed != nil || c.refused == nil {
			t.Errorf("%s: at the limit: %v; beyond the limit: %v", name, c.allowed, c.refused)
		}
	}
	if (oci.Scope{}).CanUse("demo") {
		t.Error("an image of the cluster counts as imported for a workspace")
	}
}
