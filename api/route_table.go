package api

import (
	"context"
	"maps"
	"net/http"

	"github.com/danielgtaylor/huma/v2"
)

// Routes holds the handlers and the OpenAPI document for the native API or a Dialect. Building them takes tens of
// milliseconds, so all servers in a process share one Routes. Handlers must therefore keep their state in the Service.
type Routes struct {
	handlers          handlerList
	streamedBodies    map[string]bool   // route patterns whose handlers read the body themselves
	streamedResponses map[string]bool   // route patterns whose handlers write the response themselves
	auditActions      map[string]string // the result of auditActionOf for each route pattern
	documentPath      string
	document          func() *huma.OpenAPI
}

// handlerList stands in for a mux to collect the handlers that huma, the HTTP framework, registers.
type handlerList struct {
	http.Handler // required by humago.Mux, but never called
	patterns     []string
	funcs        []http.HandlerFunc // funcs[i] handles patterns[i]
}

// HandleFunc implements humago.Mux.
func (l *handlerList) HandleFunc(pattern string, handle func(http.ResponseWriter, *http.Request)) {
	l.patterns = append(l.patterns, pattern)
	l.funcs = append(l.funcs, handle)
}

// serviceKey is the context key for the Service that received a request.
type serviceKey struct{}

// Serve adds routes and their OpenAPI document to mux.
func (s *Service) Serve(mux *http.ServeMux, routes *Routes) {
	for i, handle := range routes.handlers.funcs {
		mux.HandleFunc(routes.handlers.patterns[i], func(w http.ResponseWriter, r *http.Request) {
			ctx := context.WithValue(r.Context(), serviceKey{}, s)
			handle(w, r.WithContext(ctx))
		})
	}

	maps.Copy(s.streamedBodies, routes.streamedBodies)
	maps.Copy(s.streamedResponses, routes.streamedResponses)
	maps.Copy(s.auditActions, routes.auditActions)

	serveOpenAPI(mux, routes.documentPath, func() *huma.OpenAPI {
		// The document is shared with other servers, so set the version on a copy.
		doc := *routes.document()
		doc.Info = new(*doc.Info)
		doc.Info.Version = s.Version
		return &doc
	})
}
