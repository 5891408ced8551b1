package cli

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// TestAddOwner uses the examples of the web page's test, so that both complete the same commands.
func TestAddOwner(t *testing.T) {
	var examples struct{ CommandsWithOwner []string }
	text, err := os.ReadFile("../../../web/testdata/commands.json")
	if err != nil || json.Unmarshal(text, &examples) != nil || len(examples.CommandsWithOwner) == 0 {
		t.Fatalf("there are no examples: %v", err)
	}
	for _, want := range examples.CommandsWithOwner {
		if got := addOwner("anna", "train", strings.ReplaceAll(want, "anna/", "")); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
