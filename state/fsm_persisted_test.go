package state

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"berth/model"
)

// TestPersistedFieldsHaveNumbers fails for a field of a log entry or of a table's row
// that has no integer CBOR key of its own, so that no name in the code or in the
// JSON API is written to disk.
func TestPersistedFieldsHaveNumbers(t *testing.T) {
	c := fieldCheck{seen: map[reflect.Type]bool{}}
	for _, root := range persistedTypes() {
		c.check(root)
	}
	for _, problem := range c.problems {
		t.Error(problem)
	}
	if !c.seen[reflect.TypeFor[model.SealedSecret]()] || !c.seen[reflect.TypeFor[model.Gang]()] {
		t.Error("the search doesn't reach types that are used only inside of others")
	}
}

// TestFieldCheck shows the check types that break its rule.
func TestFieldCheck(t *testing.T) {
	type named struct {
		A int `json:"a"`
	}
	type twice struct {
		A int `cbor:"1,keyasint"`
		B int `cbor:"1,keyasint,omitempty"`
	}
	type text struct {
		A int `cbor:"1"`
	}
	type inner struct {
		A []map[string]*named `cbor:"1,keyasint"`
	}
	type embedding struct {
		named
		B int `cbor:"1,keyasint"`
	}
	type good struct {
		A      time.Time `json:"a" cbor:"1,keyasint,omitzero"`
		B      int       `json:"b" cbor:"-"`
		hidden int
	}
	for _, c := range []struct {
		value any
		want  string
	}{
		{named{}, "state.named.A has no integer CBOR key"}, {twice{}, "state.twice.B has the key 1 of another field"},
		{text{}, "state.text.A has no integer"}, {inner{}, "state.named.A has no integer"}, {embedding{}, "state.embedding.A has no integer"},
		{good{hidden: 1}, ""},
	} {
		check := fieldCheck{seen: map[reflect.Type]bool{}}
		check.check(reflect.TypeOf(c.value))
		if got := strings.Join(check.problems, "\n"); c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%T: %q, want %q", c.value, got, c.want)
		}
	}
}

// persistedTypes returns the types of all log entries, of the rows of all tables, and of their
// headers, by their numbers and names in the log and in snapshots.
func persistedTypes() map[string]reflect.Type {
	types := map[string]reflect.Type{"envelope": reflect.TypeFor[Envelope](), "section": reflect.TypeFor[section]()}
	for number, kind := range commandKinds {
		types[fmt.Sprint("command ", number)] = kind.body.Elem()
	}
	for _, t := range savedTables {
		types["table "+t.TableName()] = t.RowType()
	}
	return types
}

// fieldCheck collects fields without an integer key.
type fieldCheck struct {
	seen     map[reflect.Type]bool
	problems []string
}

func (c *fieldCheck) check(t reflect.Type) {
	if c.seen[t] {
		return
	}
	c.seen[t] = true
	switch t.Kind() {
	case reflect.Map:
		c.check(t.Key())
		c.check(t.Elem())
	case reflect.Pointer, reflect.Slice, reflect.Array:
		c.check(t.Elem())
	case reflect.Struct:
		if t != reflect.TypeFor[time.Time]() {
			c.checkFields(t)
		}
	}
}

func (c *fieldCheck) checkFields(t reflect.Type) {
	var keys []int
	for _, field := range flatFields(t) {
		name, options, _ := strings.Cut(field.Tag.Get("cbor"), ",")
		if name == "-" || !field.IsExported() && !field.Anonymous {
			continue
		}
		number, err := strconv.Atoi(name)
		switch {
		case err != nil || !slices.Contains(strings.Split(options, ","), "keyasint"):
			c.problems = append(c.problems, fmt.Sprintf("%s.%s has no integer CBOR key: give it the next free one, such as `cbor:\"7,keyasint\"`", t, field.Name))
		case slices.Contains(keys, number):
			c.problems = append(c.problems, fmt.Sprintf("%s.%s has the key %d of another field", t, field.Name, number))
		}
		keys = append(keys, number)
		c.check(field.Type)
	}
}

// flatFields returns the fields of a struct. The encoder replaces an embedded struct without a key by its fields.
func flatFields(t reflect.Type) (all []reflect.StructField) {
	for field := range t.Fields() {
		if field.Anonymous && field.Tag.Get("cbor") == "" && field.Type.Kind() == reflect.Struct {
			all = append(all, flatFields(field.Type)...)
			continue
		}
		all = append(all, field)
	}
	return all
}
