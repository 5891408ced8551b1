package images

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"

	"berth/api"
	"berth/api/apitest"
	"berth/model"
	"berth/model/oci"
	"berth/runtime/imagearchive"
	"berth/test/support/ociarchive"
	"berth/test/support/tier"
)

// importingAgent reports images after each import.
type importingAgent struct {
	model.NodeService
	images []model.NodeImage
}

func (a importingAgent) ImportImage(_ context.Context, archive io.Reader, _ string, _ ...string) ([]model.NodeImage, error) {
	_, err := io.Copy(io.Discard, archive)
	return a.images, err
}

// The server reads the names and digests of imported images from the archive. A worker that reports
// other images causes an error.
func TestImportOnWorker(t *testing.T) {
	tier.Invariant(t)
	var archive bytes.Buffer
	if err := ociarchive.Write(&archive, ociarchive.Options{Name: "lab/train:1", Busybox: "/bin/true"}); err != nil { // the image never runs
		t.Fatal(err)
	}
	found, err := new(imagearchive.Archive).Read(bytes.NewReader(archive.Bytes()), "")
	if err != nil {
		t.Fatal(err)
	}
	right := model.NodeImage{Reference: "lab/train:1", Digest: found[0].Target.Digest.String(), Size: 5}
	other := model.NodeImage{Reference: "docker.io/library/busybox:latest", Digest: apitest.Digest}
	worker := &model.Node{Role: model.NodeWorker, Name: "rogue"}
	for name, test := range map[string]struct {
		says []model.NodeImage
		want string // part of the error; empty: none
	}{
		"the truth":      {[]model.NodeImage{right}, ""},
		"one more":       {[]model.NodeImage{other, right}, ""},
		"another digest": {[]model.NodeImage{{Reference: "lab/train:1", Digest: apitest.Digest}}, "is missing"},
		"nothing":        {nil, "is missing"},
	} {
		agent := importingAgent{images: test.says}
		images, err := storeArchive(t.Context(), worker, agent, bytes.NewReader(archive.Bytes()), "")
		switch {
		case test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)):
			t.Errorf("%s: %v, %v", name, images, err)
		case test.want == "" && (err != nil || len(images) != 1 || images[0] != right):
			t.Errorf("%s: %v, %v; want %v", name, images, err, right)
		}
	}
	if _, err := storeArchive(t.Context(), worker, importingAgent{}, strings.NewReader("no archive"), ""); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("a damaged archive: %v", err)
	}
}

func TestReferences(t *testing.T) {
	v := &api.View{View: apitest.NewCluster(t).View()}
	find := func(image string) string {
		reference, err := oci.ParseReference(image)
		if err != nil {
			t.Fatal(err)
		}
		return findDigest(v, scopesOf("", ""), reference)
	}
	for _, image := range []string{"demo", "demo:latest", "library/demo", "docker.io/library/demo",
		"docker.io/library/demo:latest", "docker.io/demo", "demo@" + apitest.Digest} {
		if got := find(image); got != apitest.Digest {
			t.Errorf("%s: %q", image, got)
		}
	}
	for _, image := range []string{"demo:v1", "example.org/demo", "localhost:5000/demo", "demos", "other/demo"} {
		if got := find(image); got != "" {
			t.Errorf("%s was found: %s", image, got)
		}
	}
}
