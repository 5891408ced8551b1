package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"berth/model"
)

// ServeNative registers the native API and its OpenAPI document.
func (s *Service) ServeNative(mux *http.ServeMux, register func(*Router)) error {
	r := s.newRouter(mux, "berth", func(c *huma.Config) { c.RejectUnknownQueryParameters = true })
	r.basePath = BasePath
	register(r)
	schemas := r.OpenAPI().Components.Schemas
	describeOptions(schemas)
	describeLimits(schemas)
	return r.serveOpenAPI(mux, "/openapi.json")
}

func (s *Service) newRouter(mux *http.ServeMux, title string, configure func(*huma.Config)) *Router {
	c := huma.DefaultConfig(title, s.Version)
	// Responses have no $schema field, there is no documentation page that loads scripts from
	// other hosts, and serveOpenAPI serves the document.
	c.CreateHooks, c.SchemasPath, c.DocsPath, c.OpenAPIPath = nil, "", "", ""
	c.FieldsOptionalByDefault = true
	c.Formats = formats
	c.Transformers = []huma.Transformer{transformError}
	configure(&c)
	aliasOptionalTypes(c.Components.Schemas)
	return &Router{API: humago.New(mux, c), service: s}
}

// serveOpenAPI serves the document of all operations that are registered at the time of the
// call.
func (r *Router) serveOpenAPI(mux *http.ServeMux, path string) error {
	text, err := json.Marshal(r.OpenAPI())
	if err != nil {
		return fmt.Errorf("api: describe %s: %w", path, err)
	}
	mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/openapi+json")
		_, _ = w.Write(text)
	})
	return nil
}

// aliasOptionalTypes makes OpenAPI describe model.Optional by the value inside.
func aliasOptionalTypes(schemas huma.Registry) {
	alias := schemas.RegisterTypeAlias
	alias(reflect.TypeFor[model.Optional[string]](), reflect.TypeFor[*string]())
	alias(reflect.TypeFor[model.Optional[int]](), reflect.TypeFor[*int]())
	alias(reflect.TypeFor[model.Optional[int64]](), reflect.TypeFor[*int64]())
	alias(reflect.TypeFor[model.CeilingChanges](), reflect.TypeFor[model.LimitValues]())
	alias(reflect.TypeFor[model.Optional[time.Time]](), reflect.TypeFor[*time.Time]())
}

// describeOptions adds to the request for an instance the flag and the unit of each option. The web page builds its form
// from this document.
func describeOptions(schemas huma.Registry) {
	for _, layer := range []any{&model.CreateInstanceRequest{}, &model.RestartRequest{}, &model.ResourceRequest{}} {
		s := schemas.Schema(reflect.TypeOf(layer).Elem(), false, "")
		for _, o := range model.OptionsOf(layer) {
			p := s.Properties[o.Name]
			if p == nil {
				continue // the field of an object in the request
			}
			p.Extensions = map[string]any{"x-flag": o.Flag}
			if o.Unit != "" {
				p.Extensions["x-unit"] = o.Unit
			}
		}
	}
}

// describeLimits adds to the requests the title and the flag of each limit, and removes limits that a request can't
// change. The web page builds its forms from this document.
func describeLimits(schemas huma.Registry) {
	for _, request := range []struct {
		body reflect.Type
		has  func(*model.Limit) bool
	}{
		{reflect.TypeFor[model.UpdateWorkspaceRequest](), func(*model.Limit) bool { return true }},
		{reflect.TypeFor[model.UpdateClusterRequest](), func(l *model.Limit) bool { return l.IsForCluster }},
		{reflect.TypeFor[model.LimitValues](), (*model.Limit).HasCeiling},
	} {
		s := schemas.Schema(request.body, false, "")
		for _, l := range model.Limits {
			if !request.has(l) {
				delete(s.Properties, l.Name)
				continue
			}
			s.Properties[l.Name].Extensions = map[string]any{"x-title": l.Title, "x-flag": l.Flag, "x-for-admins": l.IsForAdmins}
		}
		s.PrecomputeMessages()
	}
}
