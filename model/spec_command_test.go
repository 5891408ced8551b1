package model

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestReplacedCommand checks what a request changes in the command of a template.
func TestReplacedCommand(t *testing.T) {
	template := Template{
		Name: "t", Spec: Spec{Image: "${image}", Command: []string{"sh", "-c", "${line} ${image}"}}, Kind: KindJob,
		Variables: []Variable{{Name: "line", Type: VarString, Required: true}, {Name: "image", Type: VarString, Required: true}},
	}
	none := []string{""}
	for _, test := range []struct {
		choice Spec
		values map[string]string
		want   RunSpec
		field  string
	}{
		{Spec{}, map[string]string{"image": "a"}, RunSpec{}, "template.variables.line"},
		{Spec{}, map[string]string{"image": "a", "line": "ls"}, RunSpec{Command: []string{"sh", "-c", "ls a"}}, ""},
		{Spec{Command: []string{"ls", "${x}"}}, map[string]string{"image": "a"}, RunSpec{Command: []string{"ls", "${x}"}}, ""},
		{Spec{Command: []string{"ls"}}, nil, RunSpec{}, "template.variables.image"},
		{Spec{Entrypoint: []string{"id"}}, map[string]string{"image": "a"}, RunSpec{Entrypoint: []string{"id"}}, ""},
		{Spec{Entrypoint: none, Command: []string{"ls"}}, map[string]string{"image": "a"}, RunSpec{Entrypoint: none, Command: []string{"ls"}}, ""},
		{Spec{Entrypoint: none}, map[string]string{"image": "a"}, RunSpec{}, "entrypoint"},
		{Spec{Command: []string{"a\x00"}}, map[string]string{"image": "a"}, RunSpec{}, "command"},
	} {
		request := CreateInstanceRequest{Spec: test.choice, Template: TemplateChoice{Variables: test.values}}
		spec, _, _, err := request.Render(&template, nil)
		check(t, test.field, err, test.field)
		if got := (RunSpec{Entrypoint: spec.Entrypoint, Command: spec.Command}); err == nil && !cmp.Equal(got, test.want) {
			t.Errorf("%+v gives %+v, want %+v", test.choice, got, test.want)
		}
	}
}
