package dialects_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/google/uuid"

	"berth/test/support/published"
	"berth/test/support/tier"
)

// exalsiusDocuments loads the published documents, and none if they aren't available.
var exalsiusDocuments = sync.OnceValues(func() (docs []*openapi3.T, err error) {
	if !published.Available() {
		return nil, nil
	}
	openapi3filter.RegisterBodyDecoder(ndjson, openapi3filter.JSONBodyDecoder) // each line is a JSON body
	for _, name := range []string{"exalsius-1.23.0-workspaces.json", "exalsius-1.46.0-full.json"} {
		doc, err := openapi3.NewLoader().LoadFromFile(filepath.Join(os.Getenv("BERTH_SPECS"), name))
		if err != nil {
			return nil, err
		}
		docs = append(docs, doc)
	}
	return docs, nil
})

var exalsiusFormats = openapi3.WithStringFormatValidators(map[string]openapi3.StringFormatValidator{
	"uuid":          openapi3.NewCallbackValidator(uuid.Validate),
	"date-time":     openapi3.NewCallbackValidator(func(text string) error { _, err := time.Parse(time.RFC3339, text); return err }),
	"uri-reference": openapi3.NewCallbackValidator(func(text string) error { _, err := url.Parse(text); return err }),
})

// unpublished are statuses that the published documents lack. Their bodies must match the
// documents' error schema.
var unpublished = map[int]string{
	http.StatusBadRequest:            "a header or a query that can't be read, where only bodies are thought of",
	http.StatusUnauthorized:          "no credential, or one that isn't known",
	http.StatusForbidden:             "a key that may not",
	http.StatusMethodNotAllowed:      "",
	http.StatusConflict:              "a start that is denied, or a stop that its template forbids",
	http.StatusRequestEntityTooLarge: "",
	http.StatusUnsupportedMediaType:  "",
	http.StatusServiceUnavailable:    "no leader",
}

// exalsius sends a request and checks the response against both published documents.
func (r *rig) exalsius(method, path, body string, header ...string) testResponse {
	r.T.Helper()
	a := r.request(method, path, body, header...)
	r.published(method, path, a)
	return a
}

// published checks a response against the published documents, if the folder exists.
func (r *rig) published(method, target string, a testResponse) {
	r.T.Helper()
	for line := range bytes.Lines(a.Body) {
		var v any
		if err := json.Unmarshal(line, &v); err != nil || hasNull(v) {
			r.T.Errorf("%s %s: null, or no JSON (%v), in %s", method, target, err, line)
		}
	}
	docs, err := exalsiusDocuments()
	if err != nil {
		r.T.Fatal(err)
	}
	for _, doc := range docs {
		if err := validateResponse(doc, method, target, a); err != nil {
			r.T.Errorf("%s %s: %d isn't as version %s has it: %v\n%s", method, target, a.Status, doc.Info.Version, err, a.Body)
		}
	}
}

func hasNull(v any) bool {
	switch v := v.(type) {
	case nil:
		return true
	case map[string]any:
		for _, field := range v {
			if hasNull(field) {
				return true
			}
		}
	case []any:
		for _, item := range v {
			if hasNull(item) {
				return true
			}
		}
	}
	return false
}

// validateResponse checks a response against a document. Operations that the document
// lacks are valid.
func validateResponse(doc *openapi3.T, method, target string, a testResponse) error {
	route := routeIn(doc, method, target)
	if route == nil {
		return nil
	}
	status := a.Status
	if route.Operation.Responses.Status(status) == nil {
		if _, ok := unpublished[status]; !ok {
			return fmt.Errorf("the document has no status %d, nor has our list of those that it lacks", status)
		}
		status = http.StatusInternalServerError // this status has the schema of all errors
	}
	for _, body := range documentsOf(a) {
		err := openapi3filter.ValidateResponse(context.Background(), &openapi3filter.ResponseValidationInput{
			RequestValidationInput: &openapi3filter.RequestValidationInput{Request: &http.Request{Method: method}, Route: route},
			Status:                 status, Header: a.Header, Body: io.NopCloser(bytes.NewReader(body)),
			Options: &openapi3filter.Options{IncludeResponseStatus: true, MultiError: true, SchemaValidationOptions: []openapi3.SchemaValidationOption{exalsiusFormats}},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// documentsOf returns the JSON documents in a response. A stream has one document per line.
func documentsOf(a testResponse) [][]byte {
	if a.Header.Get("Content-Type") != ndjson {
		return [][]byte{a.Body}
	}
	return bytes.Split(bytes.TrimSpace(a.Body), []byte("\n"))
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

func routeIn(doc *openapi3.T, method, target string) *routers.Route {
	asked, _, _ := strings.Cut(strings.TrimPrefix(target, "/v1"), "?")
	for template, item := range doc.Paths.Map() {
		pattern := pathParameter.ReplaceAllString(template, "*")
		if ok, _ := path.Match(pattern, asked); ok && item.GetOperation(method) != nil {
			return &routers.Route{Spec: doc, Path: template, PathItem: item, Method: method, Operation: item.GetOperation(method)}
		}
	}
	return nil
}

// unserved are published operations and statuses that berth doesn't have.
var unserved = map[string]string{
	"POST /clusters": "a cluster is made of nodes that run berthd", "DELETE /cluster/{cluster_id}": "", "POST /cluster/{cluster_id}/nodes": "",
	"DELETE /node/{node_id}": "berth admin node rm removes nodes", "PATCH /node/{node_id}": "only for exalsius' own agents",

	"GET /management/workspace-templates 404": "lists always exist", "GET /management/ssh-keys 404": "", "GET /clusters 404": "", "GET /nodes 404": "",
}

// Every status in the published documents occurs, and every response matches them.
func TestExalsiusAsPublished(t *testing.T) {
	tier.Full(t, "clients")
	published.Path(t, "exalsius-1.46.0-full.json")
	docs, err := exalsiusDocuments()
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, c := range exalsiusCases {
		r := newRig(t)
		c.given(r)
		method, target, body := c.ask[0],
			strings.NewReplacer("KEY", r.storedKey(), "CLUSTER", r.Store.View().Cluster().ID, "ID", r.made()).Replace(c.ask[1]), c.ask[2]
		a := r.exalsius(method, target, strings.ReplaceAll(body, "CLUSTER", r.Store.View().Cluster().ID))
		if a.Status != c.status {
			t.Errorf("%s %s: %d %s, want %d", method, target, a.Status, a.Body, c.status)
		}
		for _, doc := range docs {
			if route := routeIn(doc, method, target); route != nil {
				seen[fmt.Sprint(method, " ", route.Path, " ", a.Status)] = true
			}
		}
	}
	for _, doc := range docs {
		for path, item := range doc.Paths.Map() {
			for method, op := range item.Operations() {
				for status := range op.Responses.Map() {
					operation := method + " " + path
					name := operation + " " + status
					_, isUnserved := unserved[operation]
					_, impossible := unserved[name]
					if !seen[name] && !isUnserved && !impossible {
						t.Errorf("%s: %s was never given", doc.Info.Version, name)
					}
				}
			}
		}
	}
}

// TestDeviationsAsPublished checks that validateResponse refuses answers that differ from
// the published documents.
func TestDeviationsAsPublished(t *testing.T) {
	tier.Full(t, "clients")
	published.Path(t, "exalsius-1.23.0-workspaces.json")
	docs, err := exalsiusDocuments()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		status     int
		kind, body string
		fine       bool
	}{
		{201, "application/json", `{"workspace_id":"` + unknownID + `"}`, true},
		{201, "application/json", `{"workspace_id":"one"}`, false},
		{201, "application/json", `{}`, false},
		{201, "text/plain", `{"workspace_id":"` + unknownID + `"}`, false},
		{202, "application/json", `{"workspace_id":"` + unknownID + `"}`, false},
		{403, problemType, `{"detail":{"type":"a","title":"b","status":403,"detail":"c","instance":"/d"}}`, true},
		{403, problemType, `{"detail":"no"}`, false},
	} {
		err := validateResponse(docs[0], "POST", "/v1/workspaces",
			testResponse{Status: c.status, Header: http.Header{"Content-Type": {c.kind}}, Body: []byte(c.body)})
		if (err == nil) != c.fine {
			t.Errorf("%d %s: %v", c.status, c.body, err)
		}
	}
}
