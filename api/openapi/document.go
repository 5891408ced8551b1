// Package openapi generates the native API's OpenAPI document from the operations registered with huma, and keeps
// requests and responses consistent with it. See api/DESIGN.md for the rules.
package openapi

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
)

const description = `berth runs GPU instances and jobs on your own machines.

- **Compatibility.** Later versions may add operations, properties and enum values. Clients must ignore unknown properties.
- **Responses** always include required properties. Optional properties are omitted when they have no value. Lists are never null.
- **Updates.** You can edit a GET response and send it back to the same path with PATCH or PUT. PATCH leaves omitted properties unchanged. Unknown properties are rejected. Read-only properties are ignored, unless you change one that identifies the object or has its own operation. To guard against concurrent changes, send the ETag in If-Match.
- **Pagination.** Pass next_cursor as the cursor parameter until next_cursor is empty.
- **Workspaces.** Select one with the workspace parameter or the X-Berth-Workspace header. Otherwise, requests use the API key's workspace, then the default workspace, then the caller's only workspace.
- **Job names** are unique per repository (local_folder.scope). To look a name up in one, send the X-Berth-Scope header. Without it, an ambiguous name is a conflict.
- **Units** are part of property names, e.g. _mib, _seconds and _micro_usd. Timestamps in responses are in UTC.
- **Errors** are RFC 9457 problem details. Use the code property to tell them apart.`

var securitySchemes = map[string]*huma.SecurityScheme{
	"bearer": {Type: "http", Scheme: "bearer", Description: "API key (berth key create) or identity provider token"},
	"apiKey": {
		Type:        "apiKey",
		In:          "header",
		Name:        "X-Api-Key",
		Description: "API key, for clients that can't send an Authorization header",
	},
}

// Publish returns the document that clients see, given the one that huma built from the registered operations. It
// doesn't modify registered, because huma validates requests against the schemas in it.
func Publish(registered *huma.OpenAPI) *huma.OpenAPI {
	schemas := newSchemaSet(registered)
	doc := &huma.OpenAPI{
		OpenAPI: registered.OpenAPI,
		Info:    &huma.Info{Title: registered.Info.Title, Version: registered.Info.Version, Description: description},
		Servers: []*huma.Server{{URL: "/", Description: "this server"}},
		Components: &huma.Components{
			Schemas:         schemas.published,
			SecuritySchemes: securitySchemes,
			Responses:       registered.Components.Responses,
		},
	}

	for _, name := range slices.Sorted(maps.Keys(securitySchemes)) {
		doc.Security = append(doc.Security, map[string][]string{name: {}})
	}

	tags := map[string]bool{}
	for _, op := range operationsOf(registered) {
		doc.AddOperation(publishOperation(*op, schemas))
		tags[op.Tags[0]] = true
	}

	for _, name := range slices.Sorted(maps.Keys(tags)) {
		doc.Tags = append(doc.Tags, &huma.Tag{Name: name})
	}
	return doc
}

// operationsOf returns all operations, sorted by path.
func operationsOf(doc *huma.OpenAPI) (all []*huma.Operation) {
	for _, path := range slices.Sorted(maps.Keys(doc.Paths)) {
		item := doc.Paths[path]
		all = append(all, item.Get, item.Post, item.Put, item.Patch, item.Delete)
	}
	return slices.DeleteFunc(all, func(op *huma.Operation) bool { return op == nil })
}

// publishOperation returns the published form of an operation. It clones the parts that it changes.
func publishOperation(op huma.Operation, schemas *schemaSet) *huma.Operation {
	op.Summary, op.Description = splitSummary(op.Summary, op.Description)
	op.Parameters = slices.Clone(op.Parameters)
	for i, p := range op.Parameters {
		op.Parameters[i] = publishParameter(*p)
	}

	if body := requestSchema(&op); body != nil {
		op.RequestBody = &huma.RequestBody{
			Required: op.RequestBody.Required,
			Content:  map[string]*huma.MediaType{jsonType: {Schema: schemas.convert(body, nil, inRequest)}},
		}
	}

	op.Responses = maps.Clone(op.Responses)
	for status, r := range op.Responses {
		if r.Ref == "" {
			op.Responses[status] = publishResponse(*r, schemas)
		}
	}
	return &op
}

// splitSummary moves all sentences but the first from the summary to the description.
func splitSummary(summary, description string) (string, string) {
	first, rest, hasMore := strings.Cut(summary, ". ")
	if hasMore {
		description = strings.TrimSpace(rest + ". " + description)
	}
	return first, description
}

// publishParameter returns a copy of p that isn't nullable, with the description moved up from its schema.
func publishParameter(p huma.Param) *huma.Param {
	s := *p.Schema
	p.Description = cmp.Or(p.Description, s.Description)
	s.Nullable = false
	s.Description = ""
	p.Schema = &s
	return &p
}

// publishResponse returns the published form of a response. Only objects with a modify index keep the ETag header.
func publishResponse(r huma.Response, schemas *schemaSet) *huma.Response {
	r.Headers = maps.Clone(r.Headers)
	for name, h := range r.Headers {
		r.Headers[name] = publishParameter(*h)
	}

	body := r.Content[jsonType]
	if body == nil || resolve(schemas.registered, body.Schema).Properties["modify_index"] == nil {
		delete(r.Headers, "ETag")
	}
	return &r
}

const jsonType = "application/json"

// requestSchema returns the schema of an operation's JSON body, or nil.
func requestSchema(op *huma.Operation) *huma.Schema {
	if op.RequestBody == nil || op.RequestBody.Content[jsonType] == nil {
		return nil
	}
	return op.RequestBody.Content[jsonType].Schema
}

// responseSchema returns the schema of an operation's 200 response if that's JSON, or else nil. op may be nil.
func responseSchema(op *huma.Operation) *huma.Schema {
	if op == nil || op.Responses["200"] == nil || op.Responses["200"].Content[jsonType] == nil {
		return nil
	}
	return op.Responses["200"].Content[jsonType].Schema
}

// resolve returns the schema that s refers to, or s itself if it isn't a reference.
func resolve(registry huma.Registry, s *huma.Schema) *huma.Schema {
	if s.Ref == "" {
		return s
	}
	return registry.SchemaFromRef(s.Ref)
}

// AcceptResponses lets clients edit a GET response and send it back to the same path with PUT or PATCH. It finds the
// properties that appear only in the response, and adds them to the request schema as read-only properties. Handlers
// never see them, because the request's Go type has no fields for them.
func AcceptResponses(registered *huma.OpenAPI) {
	registry := registered.Components.Schemas
	for _, op := range operationsOf(registered) {
		request := requestSchema(op)
		response := responseSchema(op)
		getResponse := responseSchema(registered.Paths[op.Path].Get)
		if request == nil || response == nil || getResponse == nil {
			continue
		}

		// An operation that returns the same object as the path's GET is an update of that object.
		if response.Ref == getResponse.Ref {
			addReadOnly(registry, resolve(registry, request), resolve(registry, getResponse), true /* topLevel */)
		}
	}
}

// addReadOnly adds a response's properties to a request schema. Nested objects only get the properties that are tagged
// readOnly, because their schemas are shared by several responses that each use only some of the properties.
func addReadOnly(registry huma.Registry, request, response *huma.Schema, topLevel bool) {
	for name, responseProp := range response.Properties {
		requestProp := request.Properties[name]
		switch {
		case requestProp != nil && requestProp.Ref != "" && responseProp.Ref != "": // both have a nested object
			addReadOnly(registry, resolve(registry, requestProp), resolve(registry, responseProp), false /* topLevel */)
		case requestProp == nil && (topLevel || responseProp.ReadOnly):
			// The schema has no type, so huma accepts any value.
			request.Properties[name] = &huma.Schema{ReadOnly: true, Extensions: map[string]any{responseKey: response}}
		}
	}
	request.PrecomputeMessages()
}

// responseKey names the schema extension that points from a request's read-only property to the response schema that
// the property came from.
const responseKey = "answer"
