package model

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseModelList(t *testing.T) {
	fits := strings.Repeat("x", MaxReportText-len(`{"n":1,"text":""}`))
	for name, c := range map[string]struct{ list, wantA, wantB string }{
		"by name": {
			list: `{"id": "other", "max_model_len": 1},
				{"id": "a", "created": 7, "owned_by": "vllm", "permission": [{"id": "p"}], "max_model_len": 40960}`,
			wantA: `{"max_model_len":40960}`,
			wantB: `{}`,
		},
		"the only model": {
			list:  `{"id": "tiny.gguf", "aliases": ["x"], "meta": {"n_ctx": 512}}`,
			wantA: `{"meta":{"n_ctx":512}}`,
			wantB: `{"meta":{"n_ctx":512}}`,
		},
		"other names": {
			list:  `{"id": "a", "Name": "x", "MODEL": "x", "Owned_By": "x", "n": 1}, {"id": "b"}`,
			wantA: `{"n":1}`,
			wantB: `{}`,
		},
		"at and past the limit": {
			list:  `{"id": "a", "text": "` + fits + `", "n": 1}, {"id": "b", "text": "x` + fits + `", "n": 1}`,
			wantA: `{"n":1,"text":"` + fits + `"}`,
			wantB: `{"n":1}`,
		},
		"invalid UTF-8": {
			list:  `{"id": "a", "root": "` + "\xff" + `"}, null`,
			wantA: `{"root":"?"}`,
			wantB: `{}`,
		},
	} {
		got, err := ParseModelList([]byte(`{"data": [`+c.list+`]}`), []string{"a", "b"})
		want := []ModelDetails{{Model: "a", Fields: c.wantA}, {Model: "b", Fields: c.wantB}}
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", name, err, diff)
		}
	}

	for _, response := range []string{"", "<html>", `{"data": [1]}`, `{"data": [{"id": "a"`} {
		if got, err := ParseModelList([]byte(response), []string{"a"}); err == nil {
			t.Errorf("%q was read as %v", response, got)
		}
	}
}
