package folder

import (
	"os"
	"strings"
	"testing"
)

// The web UI selects files in the browser, so it has its own copy of the pattern.
func TestWebUISkipsTheSameCredentialFiles(t *testing.T) {
	source, err := os.ReadFile("../../../web/src/screens/create/code.ts")
	if err != nil {
		t.Fatal(err)
	}
	if want := "/" + strings.TrimPrefix(credentialFile.String(), "(?i)") + "/i"; !strings.Contains(string(source), want) {
		t.Errorf("code.ts doesn't contain %s", want)
	}
}
