package api

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"berth/api/openapi"
	"berth/model"
)

// NewNativeRoutes builds berth's own API, as opposed to a Dialect, along with its OpenAPI document. register adds the
// operations.
func NewNativeRoutes(register func(*Router)) *Routes {
	r := newRouter("berth", func(c *huma.Config) {
		c.RejectUnknownQueryParameters = true
		c.Components.Schemas = openapi.NewRegistry()
		// Make every response body match the OpenAPI document, for example by sending [] instead of null.
		c.Transformers = append(c.Transformers, func(_ huma.Context, _ string, body any) (any, error) {
			return openapi.ForClients(body), nil
		})
	})
	r.basePath = BasePath
	r.OpenAPI().Components.Responses = map[string]*huma.Response{problemResponse: describeProblem(r)}

	register(r)

	// Add the details that huma, the HTTP framework, can't derive from the handlers' types.
	schemas := r.OpenAPI().Components.Schemas
	describeOptions(schemas)
	describeLimits(schemas)
	describeInstanceUpdate(schemas)
	openapi.AcceptResponses(r.OpenAPI()) // lets clients send an edited GET response back with PUT or PATCH

	r.routes.documentPath = "/openapi.json"
	r.routes.document = sync.OnceValue(func() *huma.OpenAPI { return openapi.Publish(r.OpenAPI()) })
	return r.routes
}

// problemResponse is the name of the error response in the OpenAPI document.
const problemResponse = "Problem"

// describeProblem returns the error response that all operations share. It lists the error codes for each HTTP status.
func describeProblem(r *Router) *huma.Response {
	codes := map[int][]string{}
	for _, code := range openapi.Values(reflect.TypeFor[model.Code]()) {
		status := statusOf(model.Code(code))
		codes[status] = append(codes[status], code)
	}

	text := "The request failed. Error codes by HTTP status:\n"
	for _, status := range slices.Sorted(maps.Keys(codes)) {
		text += fmt.Sprintf("\n- %d: %s", status, strings.Join(codes[status], ", "))
	}
	text += "\n\nErrors with code `malformed` can also have a more specific status, such as 413 when the body is too large."

	return &huma.Response{
		Description: text,
		Content:     map[string]*huma.MediaType{problemType: {Schema: SchemaOf[Problem](r)}},
		Headers: map[string]*huma.Header{
			"Retry-After": {
				Description: "seconds to wait before retrying (429 and 503 only)",
				Schema:      &huma.Schema{Type: huma.TypeInteger},
			},
			"X-Request-Id": {
				Description: "request ID in the server log; included in every response",
				Schema:      &huma.Schema{Type: huma.TypeString},
			},
		},
	}
}

// serveOpenAPI serves an OpenAPI document at path. document isn't called until the first request.
func serveOpenAPI(mux *http.ServeMux, path string, document func() *huma.OpenAPI) {
	encode := sync.OnceValues(func() ([]byte, error) { return json.Marshal(document()) })
	mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
		text, err := encode()
		if err != nil {
			WriteError(w, r, fmt.Errorf("encode %s: %w", path, err))
			return
		}

		w.Header().Set("Content-Type", "application/openapi+json")
		_, _ = w.Write(text) // fails only when the client is gone
	})
}

// aliasOptionalTypes makes the OpenAPI document describe each model.Optional as a nullable value of the type it wraps.
func aliasOptionalTypes(schemas huma.Registry) {
	alias := schemas.RegisterTypeAlias
	alias(reflect.TypeFor[model.Optional[string]](), reflect.TypeFor[*string]())
	alias(reflect.TypeFor[model.Optional[int]](), reflect.TypeFor[*int]())
	alias(reflect.TypeFor[model.Optional[int64]](), reflect.TypeFor[*int64]())
	alias(reflect.TypeFor[model.Optional[time.Time]](), reflect.TypeFor[*time.Time]())
}

// describeOptions annotates each option in the instance requests with its command-line flag and its unit. The web UI
// builds its form from these annotations.
func describeOptions(schemas huma.Registry) {
	for _, request := range []any{&model.CreateInstanceRequest{}, &model.RestartRequest{}, &model.ResourceRequest{}} {
		schema := schemas.Schema(reflect.TypeOf(request).Elem(), false, "")
		for _, option := range model.OptionsOf(request) {
			property := schema.Properties[option.Name]
			if property == nil {
				continue // the option belongs to a nested object
			}

			property.Extensions = map[string]any{"x-flag": option.Flag}
			if option.Unit != "" {
				property.Extensions["x-unit"] = option.Unit
			}
		}
	}
}

// describeLimits annotates each limit in a request with its title and command-line flag, and removes the limits that
// the request can't change. The web UI builds its forms from these annotations.
//
// Some of the requests set ceilings. A ceiling is the highest value that a workspace's owners can give a limit.
func describeLimits(schemas huma.Registry) {
	requests := []struct {
		body      reflect.Type
		canChange func(*model.Limit) bool
	}{
		{reflect.TypeFor[model.WorkspaceLimitsChange](), func(*model.Limit) bool { return true }},
		{reflect.TypeFor[model.LimitChanges](), func(l *model.Limit) bool { return l.IsForCluster }},
		{reflect.TypeFor[model.CeilingChanges](), (*model.Limit).HasCeiling},
		{reflect.TypeFor[model.LimitValues](), (*model.Limit).HasCeiling},
	}

	for _, request := range requests {
		schema := schemas.Schema(request.body, false, "")
		for _, limit := range model.Limits {
			if !request.canChange(limit) {
				delete(schema.Properties, limit.Name)
				continue
			}

			property := schema.Properties[limit.Name]
			property.Extensions = map[string]any{
				"x-title":      limit.Title,
				"x-flag":       limit.Flag,
				"x-for-admins": limit.IsForAdmins,
			}
			if limit.IsGrant {
				property.Extensions["x-grants"] = true
			}
		}
		schema.PrecomputeMessages()
	}

	// A client can send null to remove all ceilings.
	schemas.Schema(reflect.TypeFor[model.CeilingChanges](), false, "").Nullable = true
}

// describeInstanceUpdate documents which fields of an instance can be changed without affecting its active run.
func describeInstanceUpdate(schemas huma.Registry) {
	const note = "takes effect on the next start (immediately if the run is queued): "

	schema := schemas.Schema(reflect.TypeFor[model.UpdateInstanceRequest](), false, "")
	for _, field := range model.InstanceFields {
		if field.NeedsStart {
			property := schema.Properties[field.Name]
			property.Description = note + property.Description
		}
	}

	// These fields can't be read back from the instance. They appear only in its runs, in their final form.
	schema.Properties["env"].WriteOnly = true
	schema.Properties["secrets"].WriteOnly = true
}
