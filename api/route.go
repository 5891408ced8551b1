package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"berth/model"
)

// Router registers operations with huma, the HTTP framework. It builds either berth's native API or a Dialect.
type Router struct {
	huma.API
	routes   *Routes
	basePath string // BasePath for the native API, empty for a dialect
}

// isNative reports whether r builds berth's native API.
func (r *Router) isNative() bool { return r.basePath != "" }

// newRouter returns an empty Router. configure can adjust huma's configuration before it's used.
func newRouter(title string, configure func(*huma.Config)) *Router {
	c := huma.DefaultConfig(title, "") // Serve sets the version

	// Turn off huma's extras: the $schema field in responses, the documentation page (which loads third-party scripts),
	// and its own route for the OpenAPI document (which serveOpenAPI serves instead).
	c.CreateHooks = nil
	c.SchemasPath = ""
	c.DocsPath = ""
	c.OpenAPIPath = ""

	c.FieldsOptionalByDefault = true
	c.Formats = formats
	c.Transformers = []huma.Transformer{transformError}
	configure(&c)
	aliasOptionalTypes(c.Components.Schemas)

	routes := &Routes{
		streamedBodies:    map[string]bool{},
		streamedResponses: map[string]bool{},
		auditActions:      map[string]string{},
	}
	r := &Router{API: humago.New(&routes.handlers, c), routes: routes}
	r.UseMiddleware(ignoreAccept, normalizeQueryTimes)
	return r
}

// ReadOptions selects how up to date a response must be.
type ReadOptions struct {
	Consistency string `query:"consistency" enum:"default,consistent,stale" doc:"read consistency: 'consistent' makes the leader confirm its leadership first; 'stale' lets any server respond and report the age of its state"`
}

// readOptions lets withView find the ReadOptions in any input type that embeds them.
func (o ReadOptions) readOptions() ReadOptions { return o }

// Scope selects the workspace of a request.
type Scope struct {
	Workspace       string `query:"workspace" doc:"workspace ID or slug"`
	WorkspaceHeader string `header:"X-Berth-Workspace" doc:"workspace ID or slug, used if the workspace parameter is omitted (default: the default workspace)"`
}

// Ref returns the workspace's ID or slug, or "" if the request doesn't name one.
func (s *Scope) Ref() string { return cmp.Or(s.Workspace, s.WorkspaceHeader) }

// Meta contains the headers that describe the state behind a response.
type Meta struct {
	Index uint64 `header:"X-Berth-Index" doc:"Raft log index that the response reflects"`
	Age   string `header:"X-Berth-Age-Ms" doc:"maximum age of the returned data in milliseconds (only with consistency=stale)"`
	ETag  string `header:"ETag" doc:"object version (its modify_index)"`
}

// Response is a response that has only a body.
type Response[T any] struct{ Body T }

type objectResponse[T any] struct {
	Meta
	Body *T
}

// AddObject registers an operation whose response contains the object that handle returns. The ETag is the object's
// modify index, if it has one.
func AddObject[I, T any](r *Router, pattern, id, summary string, handle func(context.Context, *View, *I) (*T, error),
	options ...func(*huma.Operation)) {
	field, hasIndex := reflect.TypeFor[T]().FieldByName("ModifyIndex")
	AddRoute(r, pattern, id, summary, func(ctx context.Context, v *View, in *I) (*objectResponse[T], error) {
		object, err := handle(ctx, v, in)
		if err != nil {
			return nil, err
		}

		response := &objectResponse[T]{Meta: v.Meta(), Body: object}
		if hasIndex {
			index := reflect.ValueOf(object).Elem().FieldByIndex(field.Index).Uint()
			if err := RequestOf(ctx).checkRead(index); err != nil {
				return nil, err
			}
			response.ETag = strconv.Quote(strconv.FormatUint(index, 10))
		}
		return response, nil
	}, options...)
}

// AddRoute registers an operation. The pattern is a method and a path relative to the router's base path, such as
// "GET /nodes/{id}". A path that ends in a slash is also served without the slash. O is huma's output struct, and the
// handler returns a nil *O for an empty response.
func AddRoute[I, O any](r *Router, pattern, id, summary string, handle func(context.Context, *View, *I) (*O, error),
	options ...func(*huma.Operation)) {
	op := r.newOperation(pattern, id, summary, options)

	// Routes that return contents, such as logs and files, are closed to callers who can only read metadata.
	if returnsContents[I](&op) {
		handle = requireContents(handle)
	}

	// Record whether the handler streams the request or the response. At this point, RequestBody is set only by the
	// TakeStream option, because huma doesn't describe ordinary bodies until huma.Register.
	if op.RequestBody != nil {
		r.routes.streamedBodies[op.Method+" "+op.Path] = true
	}
	if reflect.TypeFor[O]() == reflect.TypeFor[huma.StreamResponse]() {
		r.routes.streamedResponses[op.Method+" "+op.Path] = true
	}

	action := auditActionOf(&op)
	handle = auditDenials(action, withPrecondition(&op, handle))
	if r.isNative() && op.Method != http.MethodGet {
		describeIdempotencyKey(&op)
	}

	// Serve a path that ends in a slash both with and without the slash, but document it only once.
	if path, ok := strings.CutSuffix(op.Path, "/"); ok {
		withoutSlash := r.newOperation(pattern, id, summary, options)
		withoutSlash.Path = path
		withoutSlash.Hidden = true
		huma.Register(r.API, withoutSlash, withView(handle))
		op.Path += "{$}" // keeps http.ServeMux from matching longer paths
		r.routes.auditActions[op.Method+" "+path] = action
	}
	r.routes.auditActions[op.Method+" "+op.Path] = action
	huma.Register(r.API, op, withView(handle))
}

// newOperation returns the huma operation for AddRoute's arguments.
func (r *Router) newOperation(pattern, id, summary string, options []func(*huma.Operation)) huma.Operation {
	method, path, _ := strings.Cut(pattern, " ")
	op := huma.Operation{
		OperationID:     id,
		Method:          method,
		Path:            r.basePath + path,
		Summary:         summary,
		Tags:            []string{"workspaces"}, // for dialects; replaced below for the native API
		BodyReadTimeout: -1,                     // no timeout, because the server's middleware has already read the body
		MaxBodyBytes:    MaxBody + 1,
		Responses:       map[string]*huma.Response{},
	}

	if r.isNative() {
		// OpenAPI groups operations by tag. The native API uses the first segment of the path.
		segments := strings.FieldsFunc(path, func(c rune) bool { return c == '/' || c == ':' })
		op.Tags = segments[:1]
		op.Responses["default"] = &huma.Response{Ref: "#/components/responses/" + problemResponse}
	}

	for _, option := range options {
		option(&op)
	}
	return op
}

// withView adapts handle to huma. The resulting handler rejects unauthenticated callers, and passes the caller's view
// to handle.
func withView[I, O any](handle func(context.Context, *View, *I) (*O, error)) func(context.Context, *I) (*O, error) {
	// huma doesn't populate unexported embedded structs. Catch that at startup, because an empty workspace field would
	// silently select the default workspace.
	input := reflect.TypeFor[I]()
	for f := range input.Fields() {
		if f.Anonymous && !f.IsExported() {
			panic(fmt.Sprintf("api: %s embeds %s, which must be exported to be populated", input, f.Name))
		}
	}

	return func(ctx context.Context, in *I) (*O, error) {
		var options ReadOptions
		if reading, ok := any(in).(interface{ readOptions() ReadOptions }); ok {
			options = reading.readOptions()
		}

		service := ctx.Value(serviceKey{}).(*Service)
		v, err := service.view(ctx, options)
		if err != nil {
			return nil, errorBodyOf(ctx, err)
		}

		out, err := handle(ctx, v, in)
		if err != nil {
			return nil, errorBodyOf(ctx, err)
		}
		return out, nil
	}
}

// ReturnCreated makes an operation respond with status 201.
func ReturnCreated(op *huma.Operation) { op.DefaultStatus = http.StatusCreated }

// ignoreAccept is huma middleware that removes the Accept header. Each operation has only one media type, and huma
// would otherwise answer "Accept: json" with "Content-Type: json".
func ignoreAccept(ctx huma.Context, next func(huma.Context)) {
	r, _ := humago.Unwrap(ctx)
	r.Header.Del("Accept")
	next(ctx)
}

// normalizeQueryTimes is huma middleware that lets date-time query parameters use any format that model.ParseTime
// accepts. It rewrites them as RFC 3339 before huma validates them.
func normalizeQueryTimes(ctx huma.Context, next func(huma.Context)) {
	for _, p := range ctx.Operation().Parameters {
		if p.In != "query" || p.Schema == nil || p.Schema.Format != "date-time" {
			continue
		}

		at, err := model.ParseTime(p.Name, ctx.Query(p.Name))
		if err != nil {
			continue // leave missing and invalid values to huma
		}

		r, _ := humago.Unwrap(ctx)
		query := r.URL.Query()
		query.Set(p.Name, at.Format(time.RFC3339Nano))
		r.URL.RawQuery = query.Encode()
	}
	next(ctx)
}
