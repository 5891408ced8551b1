package local

import (
	"testing"

	"berth/internal/platform"
)

func TestLookup(t *testing.T) {
	t.Setenv("OF_PROCESS", "1")
	env := Env{Vars: []string{"A=old", "A=x=y", "EMPTY=", "Path=bin"}}
	for name, want := range map[string]bool{"A": true, "EMPTY": true, "PATH": false, "OF_PROCESS": false} {
		if _, isSet := env.Lookup(name); isSet != want {
			t.Errorf("%s is set: %t", name, isSet)
		}
	}
	platform.IsWindows = true
	defer func() { platform.IsWindows = false }()
	if got := env.Get("A") + " " + env.Get("PATH"); got != "x=y bin" {
		t.Errorf("got %q", got)
	}
}

func TestPath(t *testing.T) {
	for file, want := range map[string]string{"": "", "/etc": "/etc", "link/../a/": "/src/link/../a/"} {
		if got := (Env{Dir: "/src"}).Path(file); got != want || ProcessEnv().Path(file) != file {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}

func TestCommand(t *testing.T) {
	t.Setenv("OF_PROCESS", "1")
	out, err := Env{Dir: "/"}.Command(t.Context(), "sh", "-c", "echo $PWD $OF_PROCESS").Output()
	if string(out) != "/\n" {
		t.Errorf("got %q, %v", out, err)
	}
}
