package cli

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"berth/api/client"
	"berth/internal/message"
	"berth/model"
)

func TestExplainVersionMismatch(t *testing.T) {
	const mismatch = "berthd is v1, but this client is v2. If the request is valid, install the same version of both\n"
	for _, test := range []struct {
		daemon string
		fields []string
		want   string
		code   int
	}{
		{"v1", nil, "error: berthd v1 doesn't support this command\nThis client is v2. Install the same version of both\n", exitConflict},
		{"v1", []string{"spec.motto"}, "error: create: refused\n" + mismatch, exitUsage},
		{"v2", []string{"spec.motto"}, "error: create: refused\n", exitUsage},
		{"v2", nil, "error: create: refused\n", exitUsage},
	} {
		unknown := &client.UnknownError{
			Err:     &model.Error{Code: model.CodeInvalid, Text: message.New("refused")},
			Version: test.daemon,
			Fields:  test.fields,
		}
		err := explainVersionMismatch(fmt.Errorf("create: %w", unknown), "v2")

		var got strings.Builder
		printError(&got, err, nil)
		if got.String() != test.want || exitCode(err) != test.code {
			t.Errorf("%+v: got %q and exit code %d", test, &got, exitCode(err))
		}
	}

	other := errors.New("other")
	if !errors.Is(explainVersionMismatch(other, "v2"), other) {
		t.Error("another error was replaced")
	}
}
