package apitest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// Document checks requests and responses against the native API's OpenAPI document. Its methods are safe for concurrent
// use.
type Document struct {
	Paths map[string]map[string]*Operation // keyed by path, then by lowercase method

	routes   *http.ServeMux
	mu       sync.Mutex
	compiler *jsonschema.Compiler
}

// Operation holds the parts of an OpenAPI operation that tests need.
type Operation struct {
	RequestBody Body
	Responses   map[string]Body
}

// Body describes a request or response body.
type Body struct {
	Content map[string]struct {
		Schema struct {
			Ref           string `json:"$ref"`
			ContentSchema struct {
				Ref string `json:"$ref"`
			} // describes each line of newline-delimited JSON
		}
	}
}

// Schema returns the name of the body's JSON schema, or "" if there is no JSON body.
func (b Body) Schema() string {
	return strings.TrimPrefix(b.Content["application/json"].Schema.Ref, schemaPrefix)
}

const schemaPrefix = "#/components/schemas/"

// NewDocument parses an OpenAPI document.
func NewDocument(text []byte) (*Document, error) {
	d := &Document{routes: http.NewServeMux(), compiler: jsonschema.NewCompiler()}
	if err := json.Unmarshal(text, d); err != nil {
		return nil, err
	}

	var whole struct {
		Components struct{ Schemas map[string]map[string]any }
	}
	if err := json.Unmarshal(text, &whole); err != nil {
		return nil, err
	}

	schemas := map[string]any{}
	for name, s := range whole.Components.Schemas {
		if s["properties"] != nil {
			s["additionalProperties"] = false // catch properties that aren't documented
		}
		schemas[name] = s
	}

	// The mux is only used to match requests to documented paths, so its handlers never run.
	for path, methods := range d.Paths {
		for method := range methods {
			d.routes.Handle(strings.ToUpper(method)+" "+path, http.NotFoundHandler())
		}
	}

	d.compiler.AssertFormat()
	return d, d.compiler.AddResource(documentURL, map[string]any{"components": map[string]any{"schemas": schemas}})
}

const documentURL = "urn:berth:openapi"

// served caches the result of DocumentOf.
var served struct {
	once     sync.Once
	document *Document
	err      error
}

// DocumentOf returns the document that a server serves. It's fetched only once, since every server has the same one.
func DocumentOf(t testing.TB, server http.Handler) *Document {
	t.Helper()
	served.once.Do(func() {
		resp := Request(t.Context(), server, "GET", "/openapi.json", "")
		served.document, served.err = NewDocument(resp.Body)
	})
	if served.err != nil {
		t.Fatal(served.err)
	}
	return served.document
}

// Operation returns the operation for a request, or nil.
func (d *Document) Operation(method, target string) *Operation {
	_, pattern := d.routes.Handler(httptest.NewRequest(method, target, nil))
	_, path, _ := strings.Cut(pattern, " ")
	return d.Paths[path][strings.ToLower(method)]
}

// CheckAnswer fails the test if a response doesn't match the document. It skips compressed responses, and requests that
// the document doesn't cover.
func (d *Document) CheckAnswer(t testing.TB, method, target string, resp Response) {
	t.Helper()

	op := d.Operation(method, target)
	if op == nil || resp.Header.Get("Content-Encoding") != "" {
		return
	}

	if err := d.checkAnswer(op, resp); err != nil {
		t.Errorf("%s %s: the answer with status %d differs from the OpenAPI document: %v\n%.2000s",
			method, target, resp.Status, err, resp.Body)
	}
}

func (d *Document) checkAnswer(op *Operation, resp Response) error {
	if resp.Status >= http.StatusBadRequest {
		return d.Validate("Problem", resp.Body)
	}

	described, ok := op.Responses[strconv.Itoa(resp.Status)]
	if !ok {
		return fmt.Errorf("the statuses are %v", slices.Sorted(maps.Keys(op.Responses)))
	}

	contentType := resp.Header.Get("Content-Type") // empty if there's no body
	content, ok := described.Content[contentType]
	if !ok && len(resp.Body) > 0 {
		mediaTypes := slices.Sorted(maps.Keys(described.Content))
		return fmt.Errorf("the media type is %q, not one of %v", contentType, mediaTypes)
	}

	ref := cmp.Or(content.Schema.Ref, content.Schema.ContentSchema.Ref)
	if ref == "" {
		return nil
	}

	// A plain JSON body is a single line, so this handles both that and newline-delimited JSON.
	for line := range bytes.Lines(resp.Body) {
		if err := d.Validate(strings.TrimPrefix(ref, schemaPrefix), line); err != nil {
			return err
		}
	}
	return nil
}

// Validate checks JSON text against the named schema.
func (d *Document) Validate(name string, text []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()

	schema, err := d.compiler.Compile(documentURL + schemaPrefix + name)
	if err != nil {
		return err
	}

	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return err
	}
	return schema.Validate(value)
}
