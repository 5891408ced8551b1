package model

import (
	"testing"

	"pgregory.net/rapid"

	"berth/model/process"
)

func TestExpand(t *testing.T) {
	values := map[string]string{"a": "1"}
	for text, want := range map[string]string{
		"${a}": "1", "$${a}": "${a}", "$$${a}": "$1", "$$$${a}": "$${a}",
		"$a $$ ${A} ${": "$a $$ ${A} ${", "${b} $${b}": "${b} $${b}", "${aB}": "${aB}",
	} {
		if got := Expand(text, values); got != want {
			t.Errorf("%s becomes %s, want %s", text, got, want)
		}
	}
}

// TestLiteralTexts checks that a container gets values of variables and of requests unchanged, even
// if they look like variables or secrets.
func TestLiteralTexts(t *testing.T) {
	text := rapid.StringMatching(`([$]{0,3}(\{a\}|\{sT\}|[{}asT ])?){0,4}`)
	rapid.Check(t, func(t *rapid.T) {
		value, secret, own := text.Draw(t, "value"), text.Draw(t, "secret"), text.Draw(t, "own")
		template := Template{
			Spec:      Spec{Env: []process.EnvVar{{Name: "OF_TEMPLATE", Value: "${a}${sT}$$${a}$$${sT}$${a}$${sT}$${other}"}}},
			Variables: []Variable{{Name: "a", Type: VarString}, {Name: "sT", Type: VarSecret}},
		}
		request := CreateInstanceRequest{Spec: Spec{Env: []process.EnvVar{{Name: "OWN", Value: own}}},
			Template: TemplateChoice{Variables: map[string]string{"a": value, "sT": secret}}}
		spec, _, secrets, err := request.Render(&template, nil)
		if err != nil {
			t.Fatal(err)
		}
		want := map[string]string{"OWN": own, "OF_TEMPLATE": value + secret + "$" + value + "$" + secret + "${a}${sT}${other}"}
		for _, v := range spec.Env {
			if got := Expand(v.Value, map[string]string{"sT": secrets["sT"].Reveal()}); got != want[v.Name] {
				t.Errorf("%s is %q, want %q (in the spec: %q)", v.Name, got, want[v.Name], v.Value)
			}
		}
	})
}
