package arguments

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"berth/test/support/tier"
)

func TestOfText(t *testing.T) {
	for _, line := range []string{
		"berthd join 10.0.0.1:7181 berth-worker-…", `berth status --token "$KEY"`, "notebook --ip=:: --auth-token=$TOKEN", "docker login -u anna --password hunter2",
		"berth up -d nb -t notebook --var password=hunter2", "berth run -e HF_TOKEN=hf_… python", `curl -H "Authorization: Bearer $KEY" https://gpu.lab`,
		"sudo BERTH_TOKEN=berth_… berth login", `ssh gpu-1 "BERTH_TOKEN=$KEY berth status"`, "  environment: {BERTH_TOKEN: \"{{ key }}\"}",
	} {
		if len(OfText("first\n"+line+"\n")) != 1 {
			t.Errorf("%q isn't found", line)
		}
	}
	for _, line := range []string{
		"BERTH_TOKEN=berth_… berth login", "berthd join 10.0.0.1:7181 <<END",
		"berthd join 10.0.0.1:7181 --token-file token.txt",
		"berth admin registry login ghcr.io -u anna --password-stdin <token.txt",
		"berth run -d train --secret HF_TOKEN -e HF_HOME=/data", "berth up -d nb --var password", "marimo edit --token-password-file - <<END",
	} {
		if found := OfText(line); len(found) > 0 {
			t.Errorf("%q is found", line)
		}
	}
}

// TestDocuments searches all documents, examples, messages and help texts for command lines with secrets.
func TestDocuments(t *testing.T) {
	tier.Invariant(t)
	searched := 0
	err := filepath.WalkDir("../../..", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			if slices.Contains([]string{"test", "testdata", "build", "bin", "dist", ".git", "node_modules"}, entry.Name()) {
				return filepath.SkipDir
			}
			return err
		}
		if !slices.Contains([]string{".md", ".yaml", ".yml", ".json", ".toml", ".sh", ".go", ".ts", ".tsx", ".service"}, filepath.Ext(path)) {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		searched++
		for _, line := range OfText(string(text)) {
			t.Errorf("%s shows a secret to all users of the host: %s", path, line)
		}
		return nil
	})
	if err != nil || searched < 500 {
		t.Errorf("only %d files were searched: %v", searched, err)
	}
}
