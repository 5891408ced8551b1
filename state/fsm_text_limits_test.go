package state

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

// serverFields are texts of commands that the leader makes, or the server that took the request.
// That server checks variables against their template.
var serverFields = []string{"ID", "Run", "Hash", "ImageDigest", "Spec.ImageDigest",
	"Impossible", "Template.Name", "Template.Variables", "Secrets", "NewID", "Variables"}

// textFields calls a function with the path and a setter of each text in a command.
func textFields(path string, v reflect.Value, visit func(path string, set func(text string))) {
	if slices.Contains(serverFields, strings.TrimPrefix(path, "Job.")) {
		return
	}
	switch v.Kind() {
	case reflect.String:
		visit(path, v.SetString)
	case reflect.Pointer:
		fresh := reflect.New(v.Type().Elem())
		if !v.IsNil() {
			fresh.Elem().Set(v.Elem())
		}
		textFields(path, fresh.Elem(), func(path string, set func(string)) {
			visit(path, func(text string) { set(text); v.Set(fresh) })
		})
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[json.RawMessage]() {
			visit(path, func(text string) { v.SetBytes([]byte(`{"a":"` + text + `"}`)) })
			return
		}
		one := reflect.MakeSlice(v.Type(), 1, 1)
		textFields(path+"[]", one.Index(0), func(path string, set func(string)) {
			visit(path, func(text string) { set(text); v.Set(one) })
		})
	case reflect.Map:
		if v.Type().Key().Kind() == reflect.String {
			visit(path+"[key]", func(text string) {
				v.Set(reflect.MakeMap(v.Type()))
				v.SetMapIndex(reflect.ValueOf(text).Convert(v.Type().Key()), reflect.Zero(v.Type().Elem()))
			})
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() {
				textFields(strings.TrimPrefix(path+"."+f.Name, "."), v.Field(i), visit)
			}
		}
	}
}

// TestAllTextsAreLimited puts a long text into each field of each command that members can send.
// The state must not store the text, neither in a row nor in the stored answer.
func TestAllTextsAreLimited(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	const long, most = 300 << 10, 100 << 10
	w := rolesWorld(t)
	anyone := model.CreationByAnyone
	w.apply(&UpdateCluster{Creation: &anyone}, rootCaller)
	before, tried := len(snapshotOf(t, w.store)), map[string]bool{}
	for _, a := range rolesActions {
		for _, text := range a.commands {
			if strings.HasPrefix(text, "read ") {
				continue
			}
			build := func() Command { return w.build(parseLine(t, strings.ReplaceAll(text, "WHOSE", "carl"))) }
			var paths []string
			textFields("", reflect.ValueOf(build()).Elem(), func(path string, _ func(string)) { paths = append(paths, path) })
			for _, path := range paths {
				cmd := build()
				name := auditActions[typeOf(cmd)] + " " + path
				if tried[name] {
					continue
				}
				tried[name] = true
				textFields("", reflect.ValueOf(cmd).Elem(), func(other string, set func(string)) {
					if other == path {
						set(strings.Repeat("x", long))
					}
				})
				saved := *w
				w.store = forked(w.store)
				res := w.apply(cmd, Caller{Principal: "olga", Role: model.RoleMember, RequestID: "long"})
				if grown := len(snapshotOf(t, w.store)) - before; grown > most {
					t.Errorf("%s: a long text adds %d KiB to the state: %.200v", name, grown>>10, res.Err)
				}
				*w = saved
			}
		}
	}
	if len(tried) < 80 {
		t.Errorf("only %d fields were tried", len(tried))
	}
}
