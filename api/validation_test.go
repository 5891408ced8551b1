package api

import (
	"encoding/json"
	"testing"

	"github.com/danielgtaylor/huma/v2"

	"berth/model"
)

// TestSplitTypeError checks that errors about values of a wrong type name the field of the request.
func TestSplitTypeError(t *testing.T) {
	for text, want := range map[string][2]string{
		`{"resources":{"gpu_count":1e99}}`: {"resources.gpu_count", "1e99 isn't an integer or is too large"},
		`{"name":7}`:                       {"name", "a number isn't allowed here"},
		`{"env":{}}`:                       {"env", "an object isn't allowed here"},
		`{"preemptible":"yes"}`:            {"preemptible", "a string isn't allowed here"},
		`[]`:                               {"", "an array isn't allowed here"},
	} {
		field, rule := splitTypeError(json.Unmarshal([]byte(text), new(model.CreateInstanceRequest)).Error())
		if got := [2]string{field, rule}; got != want {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestServerErrorBoundary(t *testing.T) {
	for status, want := range map[int]model.Code{499: model.CodeMalformed, 500: model.CodeInternal} {
		if got := problemOfHumaError(&huma.ErrorModel{Status: status}).Code; got != want {
			t.Errorf("status %d has code %s, want %s", status, got, want)
		}
	}
}
