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

func TestOnlyNamesCanNameAnOwner(t *testing.T) {
	args := []string{"train", "results/train"}
	for usage, want := range map[string]int{"NAME [DIRECTORY]": 1, "NAME...": 2, "FILE": 0} {
		if got := namesAmong(args, strings.Fields(usage)); len(got) != want {
			t.Errorf("with the usage %q, the names are %q", usage, got)
		}
	}
}
