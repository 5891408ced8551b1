package cli

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"berth/internal/message"
	"berth/model"

	"github.com/google/go-cmp/cmp"
)

func TestExitCodes(t *testing.T) {
	for code, want := range map[model.Code]int{
		model.CodeInvalid: 2, model.CodeMalformed: 2, model.CodeNotFound: 3,
		model.CodeDenied: 4, model.CodeUnauthorized: 4,
		model.CodeExists: 5, model.CodeConflict: 5, model.CodeIdempotencyKeyReused: 5, model.CodeVersionMismatch: 5,
		model.CodeWorkspaceArchived: 5, model.CodeKillSwitch: 5, model.CodeUserBlocked: 5,
		model.CodeWorkspaceBudget: 5, model.CodeUserBudget: 5, model.CodeSpendingLimit: 5,
		model.CodeMonthlyRuns: 5, model.CodeConcurrency: 5,
		model.CodeUnavailable: 6, model.CodeInternal: 1, "code_of_a_newer_daemon": 1,
	} {
		if got := exitCode(fmt.Errorf("somewhere: %w", model.Errorf(code, "x"))); got != want {
			t.Errorf("%s ends with %d, want %d", code, got, want)
		}
	}
	for err, want := range map[error]int{nil: 0, errors.New("x"): 1, Usagef("x"): 2} {
		if got := exitCode(err); got != want {
			t.Errorf("%v ends with %d, want %d", err, got, want)
		}
	}
}

func TestPrintError(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{errors.New("plain"), "error: plain\n"},
		{model.Errorf(model.CodeNotFound, "no such \x1b[31mthing"), "error: no such ?[31mthing\n"},
		{fmt.Errorf("around: %w", model.Errorf(model.CodeConflict, "x")), "error: around: x\n"},
		{model.InvalidField("name", "is required"), "error: name: is required\n"},
		{&model.Error{Code: model.CodeInvalid, Text: message.New("two fields are wrong"), Fields: map[string]string{"b": "too big", "a": "too small"}},
			"error: two fields are wrong\n  a: too small\n  b: too big\n"},
	} {
		var b bytes.Buffer
		printError(&b, c.err, nil)
		if diff := cmp.Diff(c.want, b.String()); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	}
}
