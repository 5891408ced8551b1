package model

import (
	"fmt"
	"testing"
)

func TestErrors(t *testing.T) {
	err := Errorf(CodeConflict, "%s is busy", "i1")
	if got := err.Error(); got != "conflict: i1 is busy" {
		t.Error(got)
	}
	for _, c := range []struct {
		err  error
		want Code
	}{{nil, ""}, {err, CodeConflict}, {fmt.Errorf("start: %w", err), CodeConflict}, {fmt.Errorf("plain"), CodeInternal}} {
		if got := CodeOf(c.err); got != c.want {
			t.Errorf("CodeOf(%v) = %q, want %q", c.err, got, c.want)
		}
	}
	if f := InvalidField("name", "is %s", "bad"); f.Code != CodeInvalid || f.Message != "name: is bad" || f.Fields["name"] != "is bad" {
		t.Errorf("%+v", f)
	}
}
