package api

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"berth/internal/words"
	"berth/model"
)

// Dialect is another product's published API, which a server offers alongside the native API. A dialect uses the same
// state, but has its own paths, field names, lists and errors.
type Dialect struct {
	Name  string // the OpenAPI document is served at /openapi/<Name>.json
	Title string // the OpenAPI document's title
	// Paths are the dialect's path prefixes. An unknown path under one of them gets an error in the dialect's format.
	// A prefix that ends in {$} matches only itself. If several dialects match a request, the longest prefix wins.
	Paths []string
	// UnknownPath is the error message for a path that the dialect doesn't serve. If it's empty, the message points to
	// the OpenAPI document.
	UnknownPath string
	// Streams are the routes whose responses stay open until the caller disconnects.
	Streams []string
	// DiscardedFields lists, by route, the top-level fields of a request body that berth has no use for. They're
	// dropped while the body arrives, so these routes accept up to MaxBodyWithDiscarded bytes. Routes are written as
	// for AddRoute, but without a trailing slash.
	DiscardedFields map[string][]string
	// Completions are the routes through which a client reports that something it started earlier has ended. They have
	// a separate rate limit, so a client that has hit the normal limit can still release its resources.
	Completions []string
	// Register adds the dialect's operations by calling AddRoute.
	Register func(*Router)
	// ErrorResponse converts a Problem, the native API's error, to the dialect's error format.
	ErrorResponse func(*Problem) *ErrorResponse
	// PlainSchemas lists the schemas that aren't prefixed with Name in the OpenAPI document.
	PlainSchemas []string
	// FieldNames translates the native field names in errors to the dialect's. It may be nil.
	FieldNames *strings.Replacer

	buildOnce sync.Once
	routes    *Routes
}

// DialectOf returns the dialect to which a path belongs, or nil for a path of the native API.
func (s *Service) DialectOf(path string) (found *Dialect) {
	longest := 0
	for _, d := range s.Dialects {
		for _, prefix := range d.Paths {
			if len(prefix) > longest && matchesPath(path, prefix) {
				found = d
				longest = len(prefix)
			}
		}
	}
	return found
}

// matchesPath reports whether path falls under prefix, an entry in Dialect.Paths.
func matchesPath(path, prefix string) bool {
	if whole, ok := strings.CutSuffix(prefix, "{$}"); ok {
		return path == whole
	}

	rest, ok := strings.CutPrefix(path, prefix)
	if !ok {
		return false
	}

	// The prefix must end at a segment boundary.
	return rest == "" || rest[0] == '/' || strings.HasSuffix(prefix, "/")
}

// Routes returns the dialect's routes. The first call builds them.
func (d *Dialect) Routes() *Routes {
	d.buildOnce.Do(func() { d.routes = d.buildRoutes() })
	return d.routes
}

// buildRoutes registers the dialect's operations with huma, the HTTP framework, which also builds the OpenAPI document.
func (d *Dialect) buildRoutes() *Routes {
	r := newRouter(d.Title, func(c *huma.Config) {
		c.AllowAdditionalPropertiesByDefault = true // clients of other products send more fields
		c.Components.Schemas = huma.NewMapRegistry("#/components/schemas/", d.schemaName)
	})
	r.UseMiddleware(func(ctx huma.Context, next func(huma.Context)) {
		next(&errorContext{humaContext: ctx})
	})
	r.OpenAPI().OnAddOperation = append(r.OpenAPI().OnAddOperation, d.describeError)

	d.Register(r)

	// Remove {$} from the documented paths. It's http.ServeMux syntax, which OpenAPI doesn't understand.
	paths := r.OpenAPI().Paths
	for pattern, item := range maps.Clone(paths) {
		if path, ok := strings.CutSuffix(pattern, "{$}"); ok {
			delete(paths, pattern)
			paths[path] = item
		}
	}

	r.routes.documentPath = d.DocumentPath()
	r.routes.document = r.OpenAPI
	return r.routes
}

// schemaName returns the OpenAPI schema name for t. The dialect's own types are prefixed with its name, since several
// dialects have a type called workspace.
func (d *Dialect) schemaName(t reflect.Type, hint string) string {
	name := huma.DefaultSchemaNamer(t, hint)
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	prefix := strings.ToUpper(d.Name[:1]) + d.Name[1:]
	ownType := t.Name() == "" || strings.HasSuffix(t.PkgPath(), "/"+d.Name)
	if ownType && !strings.Contains(name, prefix) && !slices.Contains(d.PlainSchemas, name) {
		return prefix + name
	}
	return name
}

// describeError adds the dialect's error response to the OpenAPI description of an operation.
func (d *Dialect) describeError(api *huma.OpenAPI, op *huma.Operation) {
	// Convert a sample error to find out the type and media type of the dialect's error body.
	example := d.ErrorResponse(NewProblem(http.StatusInternalServerError, model.CodeInternal, "", nil))
	schema := api.Components.Schemas.Schema(reflect.TypeOf(example.Body), true, "Refusal")
	op.Responses["default"] = &huma.Response{
		Description: "Refusal",
		Content:     map[string]*huma.MediaType{example.ContentType(""): {Schema: schema}},
	}
}

// DocumentPath returns the path of the OpenAPI document.
func (d *Dialect) DocumentPath() string { return "/openapi/" + d.Name + ".json" }

// withFieldNames returns a copy of p that uses the dialect's field names.
func (d *Dialect) withFieldNames(p Problem) *Problem {
	if d.FieldNames == nil {
		return &p
	}

	fields := map[string]string{}
	for field, rule := range p.Fields {
		fields[d.FieldNames.Replace(field)] = rule

		// A permission error refers to the field in plain words. Replace those words with the native field name, so
		// that the translation of Detail below picks it up.
		if p.Code == model.CodeDenied {
			p.Detail = strings.Replace(p.Detail, words.Field(field), field, 1)
		}
	}

	p.Detail = d.FieldNames.Replace(p.Detail)
	p.Fields = fields
	return &p
}

// ErrorResponse is a dialect's response to a request that failed.
type ErrorResponse struct {
	Status    int
	Header    http.Header // defaults to the problem's headers
	MediaType string      // defaults to application/json
	Body      any
}

// Error makes an ErrorResponse an error, as huma requires.
func (r *ErrorResponse) Error() string { return http.StatusText(r.Status) }

// GetStatus implements huma.StatusError.
func (r *ErrorResponse) GetStatus() int { return r.Status }

// GetHeaders implements huma.HeadersError.
func (r *ErrorResponse) GetHeaders() http.Header { return r.Header }

// ContentType implements huma.ContentTypeFilter.
func (r *ErrorResponse) ContentType(string) string { return cmp.Or(r.MediaType, "application/json") }

// MarshalJSON writes only the body.
func (r *ErrorResponse) MarshalJSON() ([]byte, error) { return json.Marshal(r.Body) }

// humaContext lets errorContext embed huma.Context without the field name clashing with the Context method.
type humaContext = huma.Context

// errorContext is a huma.Context that lets transformError override the status. This works because huma 2.37 sends the
// status after its transformers have run.
type errorContext struct {
	humaContext
	errorStatus int // overrides huma's status if nonzero
}

// SetStatus sends the response status, or the override if there is one.
func (c *errorContext) SetStatus(status int) {
	if c.errorStatus != 0 {
		status = c.errorStatus
	}
	c.humaContext.SetStatus(status)
}

// Unwrap lets humago.Unwrap find the request.
func (c *errorContext) Unwrap() huma.Context { return c.humaContext }
