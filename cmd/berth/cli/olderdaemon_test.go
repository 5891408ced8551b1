package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"berth/api/client"
	"berth/internal/message"
	"berth/model"
)

func TestExplainOlderDaemon(t *testing.T) {
	c := &cobra.Command{Version: "v2"}
	for _, name := range []string{"idle", "idle-timeout", "label", "role"} {
		c.Flags().String(name, "", "")
		if err := c.Flags().Set(name, "x"); err != nil {
			t.Fatal(err)
		}
	}
	const unexpected, badValue = "unexpected property", "bad value"
	for _, test := range []struct{ daemon, field, rule, want string }{
		{"v1", "spec.idle_timeout_seconds", unexpected, "berthd v1 doesn't support --idle-timeout. Upgrade berthd to v2"},
		{"v1", "labels", unexpected, "support --label."},
		{"v1", "query.idle", "unknown query parameter", "support --idle."},
		{"v1", "", "", "support this command."},
		{"v1", "role", badValue, "refused (berthd is version v1 and this client is v2"},
		{"v1", "spec.typo", unexpected, "refused (berthd is version v1"},
		{"v2", "spec.typo", unexpected, "refused."},
		{"v2", "", "", "refused."},
	} {
		unknown := &client.UnknownError{Version: test.daemon, Err: &model.Error{Code: model.CodeInvalid, Text: message.New("refused")}}
		if test.field != "" {
			unknown.Fields, unknown.Err.Fields = []string{test.field}, map[string]string{test.field: test.rule}
		}
		if test.rule == badValue {
			unknown.Values = unknown.Fields
		}
		if got := ErrorText(explainOlderDaemon(c, unknown)) + "."; !strings.Contains(got, test.want) {
			t.Errorf("%+v: %s", test, got)
		}
	}
	if other := errors.New("other"); !errors.Is(explainOlderDaemon(c, other), other) {
		t.Error("another error was replaced")
	}
}
