package formats

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

type phase string

func (p phase) SinceVersion() uint64 {
	if p == "gated" {
		return 2
	}
	return 1
}

type gatedCommand struct{}

func (*gatedCommand) SinceVersion() uint64 { return 2 }

// TestCBORChanges shows Compare changes of a small command.
func TestCBORChanges(t *testing.T) {
	field := func(name string, value any, tag string) reflect.StructField {
		return reflect.StructField{Name: name, Type: reflect.TypeOf(value), Tag: reflect.StructTag(tag)}
	}
	id, state := field("ID", "", `cbor:"1,keyasint"`), field("Phase", []phase{}, `cbor:"2,keyasint,omitempty"`)
	type version struct {
		fields  []reflect.StructField
		phases  []string
		another any // a second command
	}
	with := func(more ...reflect.StructField) version {
		return version{fields: append(more, state), phases: []string{"old"}}
	}
	describe := func(v version, clusterVersion uint64) Description {
		d := cborDescriber{Description{clusterVersion, map[string]Part{}}, func(t reflect.Type) []string {
			return map[reflect.Type][]string{reflect.TypeFor[phase](): v.phases}[t]
		}}
		inner := reflect.New(reflect.SliceOf(reflect.StructOf(v.fields))).Elem().Interface()
		d.addRoot("command 1", reflect.StructOf([]reflect.StructField{field("List", inner, `cbor:"7,keyasint"`)}))
		if v.another != nil {
			d.addRoot("command 2", reflect.TypeOf(v.another))
		}
		return d.Description
	}
	both := with(id).fields
	for name, c := range map[string]struct {
		now  version
		want string
	}{
		"unchanged":   {with(id), ""},
		"removed":     {with(), "command 1.7.1 (.ID) is gone"},
		"retyped":     {with(field("ID", 0, `cbor:"1,keyasint"`)), `has changed from "string" to "int"`},
		"other bytes": {with(field("ID", "", `cbor:"1,keyasint,omitempty"`)), `to "string omitempty"`},
		"reused":      {with(field("Owner", "", `cbor:"1,keyasint"`)), "is .Owner now"},
		"gated later": {with(field("ID", "", `cbor:"1,keyasint" since:"2"`)), "came with cluster version 1, not 2"},
		"no gate": {with(id, field("N", 0, `cbor:"3,keyasint,omitempty"`)),
			`command 1.7.3 (.N) is new, and would stop servers of the release: give a field the tag since:"2"`},
		"gate":              {with(id, field("N", struct{ A int }{}, `cbor:"3,keyasint,omitzero" since:"2"`)), ""},
		"gate too high":     {with(id, field("N", 0, `cbor:"3,keyasint,omitempty" since:"3"`)), "no cluster would ever have its version 3"},
		"always written":    {with(id, field("N", time.Time{}, `cbor:"3,keyasint,omitempty" since:"2"`)), "is written even without a value"},
		"not stored":        {with(id, field("N", 0, `cbor:"-"`)), ""},
		"constant removed":  {version{fields: both}, "command 1.7.2=old is gone"},
		"constant, no gate": {version{fields: both, phases: []string{"old", "new"}}, "command 1.7.2=new is new"},
		"constant, gate":    {version{fields: both, phases: []string{"old", "gated"}}, ""},
		"command, no gate":  {version{both, []string{"old"}, struct{}{}}, "command 2 is new"},
		"command, gate":     {version{both, []string{"old"}, gatedCommand{}}, ""},
	} {
		wantProblem(t, name, Compare(describe(with(id), 1), describe(c.now, 2)), c.want)
	}
}

// recorder collects the errors of a test.
type recorder struct {
	testing.TB
	problems []string
}

func (r *recorder) Errorf(format string, args ...any) {
	r.problems = append(r.problems, fmt.Sprintf(format, args...))
}

// TestStore freezes a release, and then changes the format.
func TestStore(t *testing.T) {
	s := Store(t.TempDir())
	check := func(renames, name string) []string {
		if err := os.WriteFile(filepath.Join(string(s), "renames.txt"), []byte(renames), 0o600); err != nil {
			t.Fatal(err)
		}
		r := &recorder{TB: t}
		s.Check(r, "state", Description{Parts: map[string]Part{"command 1": {Name: name}}})
		return r.problems
	}
	t.Setenv(freezeVariable, "v1.0.0")
	wantProblem(t, "freeze", check("", "Start"), "")
	if err := s.write("v1.0.0", "state.json", nil); err == nil || !strings.Contains(err.Error(), "never written again") {
		t.Errorf("a second freeze: %v", err)
	}
	t.Setenv(freezeVariable, "")
	wantProblem(t, "changed", check("files Start Begin\nstate Star Begin", "Begin"), "against v1.0.0: command 1 (Start) is Begin now")
	wantProblem(t, "renamed", check("state Start Begin", "Begin"), "")
}
