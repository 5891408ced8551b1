package openapi

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"berth/model"
)

// schemaSet converts the schemas that huma generates from Go types into those of the published document. huma has one
// schema per struct, but the document may need two, because requests and responses differ in which properties are
// required or nullable. The document also has a named schema for each enum.
type schemaSet struct {
	registered huma.Registry           // huma's schemas
	published  huma.Registry           // the document's schemas
	responses  map[string]*huma.Schema // the published objects that appear in responses, keyed by name
}

const refPrefix = "#/components/schemas/"

// modulePrefix starts the import path of every berth package.
var modulePrefix = strings.TrimSuffix(reflect.TypeFor[model.Error]().PkgPath(), "model")

// NewRegistry returns a registry that names schemas the way the published document does.
func NewRegistry() huma.Registry { return huma.NewMapRegistry(refPrefix, schemaName) }

// schemaName returns the schema name for a Go type. That's the type's own name, unless the type is generic or its name
// would be unclear without its package.
func schemaName(t reflect.Type, hint string) string {
	t = deref(t)
	name := huma.DefaultSchemaNamer(t, hint)
	pkg := path.Base(t.PkgPath())

	switch {
	case t == reflect.TypeFor[model.LimitValues]():
		return "Limits"
	case t == reflect.TypeFor[model.LimitChanges]():
		return "LimitChanges"
	case strings.HasPrefix(t.Name(), "Page["):
		return strings.TrimPrefix(name, "Page") + "List"
	case t.Kind() == reflect.String && pkg == "gpu" && name != "Quantity" && name != "PCIeLink":
		return "Device" + name
	case pkg == "jobmetrics" && (name == "Report" || name == "Curve"):
		return "Metrics" + name
	case t.Kind() == reflect.String && pkg == "listing":
		return "File" + name
	}
	return name
}

func deref(t reflect.Type) reflect.Type {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// Values returns the values of the constants declared for a string type. It returns nil for other types.
func Values(t reflect.Type) []string { return enums[t.PkgPath()+"."+t.Name()] }

// direction says whether a schema is part of a request or a response.
type direction bool

const (
	inResponse direction = false
	inRequest  direction = true
)

// newSchemaSet returns a schemaSet that has published all response schemas. Request schemas are published later, along
// with their operations.
func newSchemaSet(doc *huma.OpenAPI) *schemaSet {
	s := &schemaSet{registered: doc.Components.Schemas, published: NewRegistry(), responses: map[string]*huma.Schema{}}

	// The last loop below publishes leftover schemas as responses. It must skip those that belong to internal fields or
	// to requests, so the first two loops collect them.
	skipped := map[string]bool{}
	for name, schema := range s.registered.Map() {
		t := deref(s.registered.TypeFromRef(refPrefix + name))
		for property, f := range fieldsOf(t) {
			if isInternal(f) {
				s.findReferences(schema.Properties[property], skipped)
			}
		}
	}

	for _, op := range operationsOf(doc) {
		s.findReferences(requestSchema(op), skipped)

		// Publish the schemas of the response bodies. convert publishes every object that a schema refers to.
		for _, r := range op.Responses {
			for _, body := range r.Content {
				s.convert(body.Schema, nil, inResponse)
			}
		}
	}

	// Some schemas aren't used by any operation. Publish berth's own, which describe errors and WebSocket messages, but
	// not huma's unused error types.
	for name := range s.registered.Map() {
		ref := refPrefix + name
		if !skipped[ref] && strings.HasPrefix(s.registered.TypeFromRef(ref).PkgPath(), modulePrefix) {
			s.publishObject(ref, inResponse)
		}
	}
	return s
}

// findReferences adds the references in a schema and its children to found. The schema may be nil.
func (s *schemaSet) findReferences(schema *huma.Schema, found map[string]bool) {
	if schema == nil {
		return
	}
	found[schema.Ref] = true
	schema = resolve(s.registered, schema)
	s.findReferences(schema.Items, found)
	for _, p := range schema.Properties {
		s.findReferences(p, found)
	}
}

// convert returns the published form of a schema. t is the value's Go type, or nil if that's unknown.
func (s *schemaSet) convert(from *huma.Schema, t reflect.Type, d direction) *huma.Schema {
	to := *from
	if to.Ref != "" {
		to.Ref = s.publishObject(to.Ref, d)
		return &to
	}
	if t == nil {
		return &to
	}

	t = deref(t)
	switch {
	case t == reflect.TypeFor[json.RawMessage]():
		to.Type = huma.TypeObject
		to.AdditionalProperties = true
	case t == reflect.TypeFor[model.Day]():
		to.Format = "date"
	case t.Kind() == reflect.Slice && to.Items != nil:
		to.Nullable = false
		to.Items = s.convert(to.Items, t.Elem(), d)
	case t.Kind() == reflect.Map:
		to.AdditionalProperties = s.convert(to.AdditionalProperties.(*huma.Schema), t.Elem(), d)
		if Values(t.Key()) != nil {
			to.Extensions = map[string]any{"propertyNames": &huma.Schema{Ref: s.publishEnum(t.Key())}}
		}
	case Values(t) != nil && (to.Enum == nil || slices.Equal(to.Enum, enumOf(t))):
		// The value is an enum, and huma's schema doesn't list different values. Refer to the enum's named schema.
		to.Ref = s.publishEnum(t)
		to.Type = ""
		to.Enum = nil
		to.Nullable = false
	}
	return &to
}

func enumOf(t reflect.Type) (values []any) {
	for _, v := range Values(t) {
		values = append(values, v)
	}
	return values
}

// publishEnum publishes the schema of a string type that has constants, and returns a reference to it.
func (s *schemaSet) publishEnum(t reflect.Type) string {
	name := schemaName(t, "")
	s.published.Map()[name] = &huma.Schema{Type: huma.TypeString, Enum: enumOf(t)}
	return refPrefix + name
}

// publishObject publishes the schema of a struct, and returns a reference to it. If the struct has different rules in
// requests and responses, the request schema's name ends in "Input".
func (s *schemaSet) publishObject(ref string, d direction) string {
	if d == inResponse {
		return s.publishResponseObject(ref)
	}
	return s.publishRequestObject(ref)
}

func (s *schemaSet) publishResponseObject(ref string) string {
	name := strings.TrimPrefix(ref, refPrefix)
	if s.responses[name] != nil {
		return ref // already published
	}

	object := s.convertObject(ref, inResponse)
	s.responses[name] = object
	s.published.Map()[name] = object
	return refPrefix + name
}

func (s *schemaSet) publishRequestObject(ref string) string {
	name := strings.TrimPrefix(ref, refPrefix)
	response := s.responses[name]
	object := s.convertObject(ref, inRequest)
	if reflect.DeepEqual(object, response) {
		return ref // requests can share the response's schema
	}
	if response != nil { // the response's schema is different, and already has the name
		name += "Input"
	}

	// Only requests forbid unknown properties, because clients must accept responses from later versions.
	object.AdditionalProperties = false
	s.published.Map()[name] = object
	return refPrefix + name
}

// convertObject returns the published form of a struct's schema.
func (s *schemaSet) convertObject(ref string, d direction) *huma.Schema {
	from := s.registered.SchemaFromRef(ref)
	t := s.registered.TypeFromRef(ref)
	to := &huma.Schema{Type: huma.TypeObject, Nullable: from.Nullable, Properties: map[string]*huma.Schema{}}
	fields := fieldsOf(t)
	for _, name := range slices.Sorted(maps.Keys(from.Properties)) {
		p := from.Properties[name]
		f := fields[name]
		if isInternal(f) {
			continue // clients never see the field
		}

		// AcceptResponses adds a response's properties to a request, so that clients can send back what they read. Such
		// a property has no Go field, only an extension that points to the response's schema.
		if response, ok := p.Extensions[responseKey].(*huma.Schema); ok {
			to.Properties[name] = s.readOnlyProperty(response, name)
			continue
		}

		if !isInLayer(f, t) {
			continue // an instance option that this struct embeds but doesn't allow
		}

		to.Properties[name] = s.convertField(p, f, d)
		to.Properties[name].Description = cmp.Or(p.Description, commonDescriptions[name])
		if isRequired(f, d) {
			to.Required = append(to.Required, name)
		}
	}
	return to
}

// commonDescriptions describes properties that many objects have. A field's doc tag takes precedence.
var commonDescriptions = map[string]string{
	"workspace":    "workspace ID",
	"project":      "project ID",
	"instance":     "instance ID",
	"run":          "run ID",
	"node":         "node ID",
	"volume":       "volume ID",
	"user":         "username",
	"modify_index": "object version, which increases with every change other than a new status message; also used as the ETag",
	"reason":       "machine-readable reason; later versions may add values",
	"message":      "human-readable message",
}

// readOnlyProperty returns a read-only copy of a response's property, for a request schema that AcceptResponses
// extended.
func (s *schemaSet) readOnlyProperty(response *huma.Schema, name string) *huma.Schema {
	for responseName, published := range s.responses {
		if s.registered.Map()[responseName] == response {
			p := *published.Properties[name]
			p.ReadOnly = true
			return &p
		}
	}
	panic("openapi: no response has read-only property " + name)
}

func (s *schemaSet) convertField(from *huma.Schema, f reflect.StructField, d direction) *huma.Schema {
	to := s.convert(from, f.Type, d)
	if d == inResponse {
		// Client generators make read-only properties optional, so nothing in a response is marked read-only.
		to.ReadOnly = false
		to.Nullable = to.Nullable && !canBeAbsent(f)
	}

	// The tags "least" and "most" give the range of an instance option. Zero is always valid, so the published minimum
	// must not exclude it.
	if most, err := strconv.ParseFloat(f.Tag.Get("most"), 64); err == nil {
		least, _ := strconv.ParseFloat(f.Tag.Get("least"), 64) // zero if the tag is missing
		to.Minimum = cmp.Or(to.Minimum, new(min(least, 0)))
		to.Maximum = &most
	}
	return to
}

// canBeAbsent reports whether encoding/json omits the field when it's empty.
func canBeAbsent(f reflect.StructField) bool {
	_, options, _ := strings.Cut(f.Tag.Get("json"), ",")
	return strings.Contains(options, "omitempty") || strings.Contains(options, "omitzero")
}

// isRequired reports whether every response has the field, or whether every request must have it.
func isRequired(f reflect.StructField, d direction) bool {
	if d == inRequest {
		if required := f.Tag.Get("required"); required != "" {
			return required == "true"
		}
		if f.Tag.Get("default") != "" || f.Tag.Get("readOnly") != "" {
			return false
		}
	}
	return !canBeAbsent(f)
}

// layers names the structs that can set a new instance's options: a template, and the request that creates the
// instance. An option tagged in:"template" or in:"request" is only allowed in that layer.
var layers = map[reflect.Type]string{
	reflect.TypeFor[model.Template]():              "template",
	reflect.TypeFor[model.CreateInstanceRequest](): "request",
}

// isInLayer reports whether field f appears in the schema of struct t. Several structs embed all instance options, but
// each allows only some of them, depending on the option's tags: "in" names the only layer that may set it, "change"
// marks it as changeable later, and "see" says who may read it.
func isInLayer(f reflect.StructField, t reflect.Type) bool {
	changeable := f.Tag.Get("change") != ""

	// An update lists only the changeable options. The cluster state rejects attempts to change the others, with a
	// clearer error than huma's.
	if t == reflect.TypeFor[model.UpdateInstanceRequest]() {
		return changeable
	}

	// An instance shows the changeable options that all members may read. Its fields with a "see" tag come from
	// model.ChangeableOptions.
	if t == reflect.TypeFor[model.Instance]() && f.Tag.Get("see") != "" {
		return changeable && f.Tag.Get("see") == "members"
	}

	onlyIn := f.Tag.Get("in")
	return onlyIn == "" || layers[t] == "" || layers[t] == onlyIn
}

// fieldsOf returns a struct's fields keyed by their JSON names, including the fields of embedded structs.
func fieldsOf(t reflect.Type) map[string]reflect.StructField {
	fields := map[string]reflect.StructField{}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			for name, inner := range fieldsOf(deref(f.Type)) {
				if _, hidden := fields[name]; !hidden {
					fields[name] = inner
				}
			}
		case f.IsExported() && name != "-":
			fields[cmp.Or(name, f.Name)] = f
		}
	}
	return fields
}
