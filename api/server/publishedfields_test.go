package server

import (
	"flag"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/danielgtaylor/huma/v2"

	"berth/api"
	"berth/api/images"
	"berth/api/native"
	"berth/api/openapi"
	"berth/gpu"
	"berth/model"
)

// The flag isn't -rewrite, so that regenerating the documents publishes nothing.
var publish = flag.Bool("publish", false, "accept all stored fields that the API publishes now")

// Rows of the state are also API objects, so a JSON name on a stored field is a promise to clients.
func TestStoredFieldsArePublishedOnPurpose(t *testing.T) {
	const file = "testdata/published-fields.txt"
	published := publishedStoredFields(t)
	if *publish {
		if err := os.WriteFile(file, []byte(strings.Join(published, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	listed := strings.Fields(string(text))
	for _, field := range published {
		if !slices.Contains(listed, field) {
			t.Errorf(`%s is stored and published: hide it with json:"-" (api:"-" if nodes exchange it), or add it to %s if clients need it`, field, file)
		}
	}
	for _, field := range listed {
		if !slices.Contains(published, field) {
			t.Errorf("%s is no longer published: remove it from %s", field, file)
		}
	}
}

// publishedStoredFields returns the properties of responses that have a CBOR key, as SCHEMA.PROPERTY.
func publishedStoredFields(t *testing.T) (fields []string) {
	var doc *huma.OpenAPI
	api.NewNativeRoutes(func(r *api.Router) {
		native.Register(r)
		images.Register(r)
		doc = r.OpenAPI()
	})
	schemas := openapi.Publish(doc).Components.Schemas.Map()
	for _, name := range slices.Sorted(maps.Keys(schemas)) {
		if isRequest := schemas[name].AdditionalProperties == false; isRequest || schemas[name].Properties == nil {
			continue
		}
		object := doc.Components.Schemas.TypeFromRef("#/components/schemas/" + name)
		for object.Kind() == reflect.Pointer {
			object = object.Elem()
		}
		for _, f := range reflect.VisibleFields(object) {
			property, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			if key := f.Tag.Get("cbor"); key != "" && key != "-" && schemas[name].Properties[property] != nil {
				fields = append(fields, name+"."+property)
			}
			if f.Tag.Get("api") == "-" && !strings.Contains(options, "omit") {
				t.Errorf("%s.%s needs omitzero, or responses show its zero value", name, property)
			}
		}
	}
	slices.Sort(fields)
	return slices.Compact(fields)
}

func TestResponsesHideWhatOnlyNodesNeed(t *testing.T) {
	r := newRig(t)
	epoch := gpu.Epoch{Incarnation: 1, Index: 7}
	r.Report(model.Report{Orphans: &[]model.Orphan{{Container: "stray", Cluster: "other", Epoch: epoch, Reason: "unknown"}}})
	for _, path := range []string{"nodes", "nodes/host1"} {
		if body := string(r.request("GET", path, "").Body); !strings.Contains(body, `"stray"`) || strings.Contains(body, `"epoch"`) {
			t.Errorf("%s: %s", path, body)
		}
	}
	if stored := r.View().Node(nodeID).Orphans[0].Epoch; stored != epoch {
		t.Errorf("the stored epoch is %v", stored)
	}
}
