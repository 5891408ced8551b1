package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestCommandLine(t *testing.T) {
	var out, errs bytes.Buffer
	if code := run(t.Context(), []string{"version"}, &out, &errs); code != 0 ||
		!strings.HasPrefix(out.String(), "berthd dev\ncontainerd ") || !strings.Contains(out.String(), "\nrunc ") {
		t.Errorf("version: %d %q %q", code, &out, &errs)
	}
	out.Reset()
	if code := run(t.Context(), []string{"config", "check", "--config", "/dev/null", "--name", "n1"}, &out, &errs); code != 0 ||
		!strings.Contains(out.String(), "name = n1\n") {
		t.Errorf("config check: %d %q %q", code, &out, &errs)
	}
	if code := run(t.Context(), []string{"run", "--config", "/nowhere/berthd.toml"}, &out, &errs); code != 1 ||
		!strings.Contains(errs.String(), "/nowhere/berthd.toml") {
		t.Errorf("run without its file: %d %q", code, &errs)
	}
	for _, args := range [][]string{{"config", "chek"}, {"containerd", "halt"}} {
		if code := run(t.Context(), args, &out, &errs); code != 1 {
			t.Errorf("berthd %s ends with %d", args, code)
		}
	}
	out.Reset()
	if run(t.Context(), []string{"join", "--help"}, &out, &errs); !strings.Contains(out.String(), "--data-dir") || strings.Contains(out.String(), "--acme-names") {
		t.Errorf("the help of join must have --data-dir, but not the flags of all keys:\n%s", &out)
	}
}
