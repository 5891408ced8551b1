package api

import (
	"testing"

	"github.com/danielgtaylor/huma/v2"

	"berth/model"
)

func TestServerErrorBoundary(t *testing.T) {
	for status, want := range map[int]model.Code{499: model.CodeMalformed, 500: model.CodeInternal} {
		if got := problemOfHumaError(&huma.ErrorModel{Status: status}).Code; got != want {
			t.Errorf("status %d has code %s, want %s", status, got, want)
		}
	}
}
