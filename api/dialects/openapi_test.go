package dialects_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/api/apitest"
	"berth/api/dialects"
)

// The files in docs/openapi are the documents that a server serves, except for the version.
func TestPublishedDocuments(t *testing.T) {
	r := newRig(t)
	served := map[string]string{"native": "/openapi.json"}
	for _, f := range dialects.All() {
		served[f.Name] = "/openapi/" + f.Name + ".json"
	}
	for name, path := range served {
		var doc bytes.Buffer
		text := bytes.Replace(r.request("GET", path, "").Body, []byte(`"version":"1.2.3"`), []byte(`"version":"0.0.0"`), 1)
		if err := json.Indent(&doc, text, "", "  "); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		doc.WriteByte('\n')
		file := filepath.Join("../../docs/openapi", name+".json")
		if *rewrite {
			if err := os.WriteFile(file, doc.Bytes(), 0o644); err != nil {
				t.Fatal(err)
			}
			continue
		}
		published, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(string(published), doc.String()); diff != "" {
			t.Errorf("%s (-want +got; -rewrite takes what it got):\n%s", file, diff)
		}
	}
	if files, _ := filepath.Glob("../../docs/openapi/*"); len(files) != len(served) {
		t.Errorf("%d documents are served, published are %v", len(served), files)
	}
}

// TestNativeMediaTypes keeps the native API within the media types that openapi-python-client 0.29 supports. It leaves
// any other body out of the client, which then crashes on that response. test/e2e.TestPythonClient runs the generator.
func TestNativeMediaTypes(t *testing.T) {
	r := newRig(t)
	document, err := apitest.NewDocument(r.request("GET", "/openapi.json", "").Body)
	if err != nil {
		t.Fatal(err)
	}

	for path, methods := range document.Paths {
		for method, op := range methods {
			for mediaType := range op.RequestBody.Content {
				if mediaType != "application/json" && mediaType != "application/octet-stream" {
					t.Errorf("%s %s: Python clients can't send %s", method, path, mediaType)
				}
			}

			for _, response := range op.Responses {
				if len(response.Content) > 1 {
					t.Errorf("%s %s: Python clients decode only one media type per response", method, path)
				}
				for mediaType, content := range response.Content {
					// The client passes text and bytes on as they are, so only JSON can have an object as its schema.
					raw := mediaType == "application/octet-stream" || strings.HasPrefix(mediaType, "text/")
					decodable := mediaType == "application/json" || raw && content.Schema.Ref == ""
					if !decodable {
						t.Errorf("%s %s: Python clients can't decode this %s response", method, path, mediaType)
					}
				}
			}
		}
	}
}
