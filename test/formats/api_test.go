package formats

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const store = Store("testdata")

// TestKeptAPI requires that a script for the native API of any release still works, or that the changelog says what
// to change. TestPublishedDocuments keeps the document equal to the API.
func TestKeptAPI(t *testing.T) {
	document, err := os.ReadFile("../../docs/openapi/native.json")
	if err != nil {
		t.Fatal(err)
	}
	now := describeAPI(t, document)
	wantParts(t, now, "POST /berth/v1/instances request.name", "GET /berth/v1/nodes/{} 200.facts.kernel", "GET /berth/v1/nodes query limit")
	store.Freeze(t, "openapi.json", func() []byte { return document })

	removed := readRemovals(t)
	store.ForEachRelease(t, "openapi.json", func(release string, kept []byte) {
		for _, problem := range removed.compareAPI(describeAPI(t, kept), now) {
			t.Errorf("against %s: %s (docs/internals/formats.md)", release, problem)
		}
	})
}

// wantParts requires that a description has some parts, and that Compare reports the loss of each one.
func wantParts(t *testing.T, d Description, paths ...string) {
	t.Helper()
	for _, path := range paths {
		if _, ok := d.Parts[path]; !ok {
			t.Errorf("the description, with %d parts, lacks %s", len(d.Parts), path)
		}
		without := Description{Parts: maps.Clone(d.Parts)}
		delete(without.Parts, path)
		wantProblem(t, "without "+path, Compare(d, without), "is gone")
	}
}

// object is a JSON object in an OpenAPI document.
type object = map[string]any

func as[T any](v any) T {
	value, _ := v.(T)
	return value
}

type apiDescriber struct {
	document object
	parts    map[string]Part
}

var pathParameter = regexp.MustCompile(`\{[^}]*\}`)

func describeAPI(t *testing.T, document []byte) Description {
	t.Helper()
	d := apiDescriber{parts: map[string]Part{}}
	if err := json.Unmarshal(document, &d.document); err != nil {
		t.Fatal(err)
	}
	for path, methods := range as[object](d.document["paths"]) {
		for method, operation := range as[object](methods) {
			d.addOperation(strings.ToUpper(method)+" "+pathParameter.ReplaceAllString(path, "{}"), as[object](operation))
		}
	}
	return Description{Parts: d.parts}
}

// resolve follows the reference of an object, if it has one.
func (d apiDescriber) resolve(v any) (target object, ref string) {
	if ref = as[string](as[object](v)["$ref"]); ref == "" {
		return as[object](v), ""
	}
	target = d.document
	for _, key := range strings.Split(ref, "/")[1:] {
		target = as[object](target[key])
	}
	return target, ref
}

func (d apiDescriber) addOperation(route string, operation object) {
	d.parts[route] = Part{Type: as[string](operation["operationId"])} // generated clients have the id as a method
	for _, p := range as[[]any](operation["parameters"]) {
		if parameter, _ := d.resolve(p); parameter["in"] != "path" {
			path := fmt.Sprint(route, " ", parameter["in"], " ", parameter["name"])
			d.addSchema(path, route, parameter["schema"], true /* isRequest */, nil)
			d.addRequirement(path, route, parameter["required"] == true, true /* isRequest */)
		}
	}
	body := as[object](operation["requestBody"])
	d.addContent(route+" request", route, body, true /* isRequest */)
	d.addRequirement(route+" request", route, body["required"] == true, true /* isRequest */)
	for status, r := range as[object](operation["responses"]) {
		response, _ := d.resolve(r)
		d.parts[route+" "+status] = Part{Parent: route}
		d.addContent(route+" "+status, route, response, false /* isRequest */)
	}
}

func (d apiDescriber) addContent(path, route string, body object, isRequest bool) {
	for mediaType, content := range as[object](body["content"]) {
		if mediaType == "application/json" {
			d.addSchema(path, route, as[object](content)["schema"], isRequest, nil)
		} else {
			d.addSchema(path+" "+mediaType, route, as[object](content)["schema"], isRequest, nil)
		}
	}
}

const refusesOldClients = "would refuse requests of the release's clients: accept what was accepted"

// addRequirement describes that a value must be present. A request may lose the rule, and an answer may get the rule.
func (d apiDescriber) addRequirement(path, parent string, required, isRequest bool) {
	if required && isRequest {
		d.parts[path+" (required)"] = Part{Parent: parent, IsRestriction: true, IfNew: refusesOldClients}
	} else if required {
		d.parts[path+" (required)"] = Part{Parent: path}
	}
}

// addSchema describes a value. outer has the references around the value.
func (d apiDescriber) addSchema(path, parent string, v any, isRequest bool, outer []string) {
	schema, ref := d.resolve(v)
	d.parts[path] = Part{Parent: parent, Type: strings.TrimSpace(fmt.Sprint(schema["type"], " ", as[string](schema["format"])))}
	if ref != "" && slices.Contains(outer, ref) {
		return
	}
	outer = append(slices.Clone(outer), ref)
	for name, property := range as[object](schema["properties"]) {
		d.addSchema(path+"."+name, path, property, isRequest, outer)
		d.addRequirement(path+"."+name, path, slices.Contains(as[[]any](schema["required"]), any(name)), isRequest)
	}
	for _, key := range []string{"items", "additionalProperties", "contentSchema"} {
		if inner := as[object](schema[key]); inner != nil {
			d.addSchema(path+"[]", path, inner, isRequest, outer)
		}
	}
	for _, key := range []string{"oneOf", "anyOf", "allOf"} {
		for i, inner := range as[[]any](schema[key]) {
			d.addSchema(fmt.Sprintf("%s %s %d", path, key, i), path, inner, isRequest, outer)
		}
	}
	for _, value := range as[[]any](schema["enum"]) {
		d.parts[fmt.Sprint(path, "=", value)] = Part{Parent: path}
	}
	if isRequest {
		d.addRestrictions(path, schema)
	}
}

func (d apiDescriber) addRestrictions(path string, schema object) {
	for _, key := range []string{"enum", "pattern", "minimum", "maximum", "minLength", "maxLength", "minItems", "maxItems", "minProperties", "maxProperties"} {
		if value, ok := schema[key]; ok {
			p := Part{Parent: path, IsRestriction: true, IsLowerBound: strings.HasPrefix(key, "min"), IfNew: refusesOldClients}
			if key != "enum" { // each value is a part
				p.Type = fmt.Sprint(value)
			}
			d.parts[path+" ("+key+")"] = p
		}
	}
}

// TestAPIChanges shows Compare changes of a small document.
func TestAPIChanges(t *testing.T) {
	const document = `{"paths": {"/a/{id}": {"put": {"operationId": "put-a",
		"parameters": [{"in": "query", "name": "wait", "schema": {"type": "boolean"}}],
		"requestBody": {"content": {"application/json": {"schema": {"$ref": "#/components/schemas/In"}}}},
		"responses": {"200": {"content": {"application/json": {"schema": {"$ref": "#/components/schemas/Out"}}}}}}}},
		"components": {"schemas": {
		"In": {"required": ["name"], "properties": {"name": {"type": "string"}, "size": {"type": "integer", "minimum": 1, "maximum": 9}, "kind": {"enum": ["x", "y"]}}},
		"Out": {"required": ["id"], "properties": {"id": {"type": "string"}, "parts": {"items": {"$ref": "#/components/schemas/Out"}}}}}}}`
	for _, c := range []struct{ old, now, want string }{
		{"{id}", "{name}", ""},
		{`"put":`, `"post":`, "PUT /a/{} is gone"},
		{`"wait"`, `"block"`, "query wait is gone"},
		{`"name": "wait"`, `"required": true, "name": "wait"`, "query wait (required) is new"},
		{`"size"`, `"bytes"`, "request.size is gone"},
		{`"size"`, `"more": {"required": ["a"], "properties": {"a": {}}}, "size"`, ""},
		{`["name"], "properties": {`, `["name", "more"], "properties": {"more": {}, `, "request.more (required) is new, and would refuse"},
		{`["name"]`, `[]`, ""},
		{`"integer"`, `"string"`, `request.size has changed from "integer" to "string"`},
		{`1, "maximum": 9`, `0, "maximum": 10`, ""},
		{`"maximum": 9`, `"maximum": 8`, "(maximum) has changed"},
		{`"minimum": 1`, `"minimum": 2`, "(minimum) has changed"},
		{`"name": {"type": "string"`, `"name": {"type": "string", "maxLength": 5`, "(maxLength) is new"},
		{`"y"]`, `"y", "z"]`, ""},
		{`, "y"]`, `]`, "request.kind=y is gone"},
		{`["id"]`, `[]`, "200.id (required) is gone"},
		{`["id"]`, `["id", "parts"]`, ""},
		{`"200"`, `"201"`, "200 is gone"},
	} {
		changed := strings.Replace(document, c.old, c.now, 1)
		if changed == document {
			t.Fatalf("the document lacks %s", c.old)
		}
		wantProblem(t, c.now, Compare(describeAPI(t, []byte(document)), describeAPI(t, []byte(changed))), c.want)
	}
}

// wantProblem requires exactly one problem with a text, or none for the empty text.
func wantProblem(t *testing.T, name string, problems []string, want string) {
	t.Helper()
	if want == "" && len(problems) > 0 || want != "" && (len(problems) != 1 || !strings.Contains(problems[0], want)) {
		t.Errorf("%s: %q, want %q", name, problems, want)
	}
}
