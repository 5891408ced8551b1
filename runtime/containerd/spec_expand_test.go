package containerd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/runtime"
)

func TestExpandEnvironment(t *testing.T) {
	image := &imageDetails{home: "/root"}
	image.config.Env = []string{"PATH=/bin"}
	expand := func(variables string) ([]string, error) {
		spec := runtime.Spec{Dir: "/code", Env: []string{"SECRET=a$HOME$$"}, ExpandEnv: map[string]bool{}}
		for variable := range strings.FieldsSeq(variables) {
			name, _, _ := strings.Cut(variable, "=")
			spec.Env, spec.ExpandEnv[name] = append(spec.Env, variable), true
		}
		return environment(image, spec)
	}
	for variables, want := range map[string]string{
		"PATH=/venv/bin:$PATH":                      "PATH=/venv/bin:/bin",
		"PATH=$HOME/bin:${PATH}":                    "PATH=/root/bin:/bin",
		"PATH=/cuda${PATH:+:${PATH}}":               "PATH=/cuda:/bin",
		"CPATH=/cuda${CPATH:+:${CPATH}}":            "CPATH=/cuda",
		"PYTHONPATH=$PWD/src:$PYTHONPATH":           "PYTHONPATH=/code/src",
		"LD_LIBRARY_PATH=$LD_LIBRARY_PATH:/lib":     "LD_LIBRARY_PATH=/lib",
		"CPATH=/a:${CPATH:-}:/b":                    "CPATH=/a:/b",
		"CFLAGS=-O2$CFLAGS":                         "CFLAGS=-O2",
		"A=$Z/a Z=${DATA:-$HOME}/z":                 "A=/root/z/a",
		"A=pa$$word$2b$12${x}$":                     "A=pa$$word$2b$12${x}$",
		"A=$$HOME":                                  "A=$HOME",
		"A=$SECRET":                                 "A=a$HOME$$",
		"A=$B B=$A":                                 "A=$A",
		"VIRTUAL_ENV=/v":                            "PATH=/v/bin:/bin",
		"VIRTUAL_ENV=/v PATH=$VIRTUAL_ENV/bin:/bin": "PATH=/v/bin:/bin",
	} {
		if env, err := expand(variables); err != nil || !slices.Contains(env, want) || !slices.Contains(env, "SECRET=a$HOME$$") {
			t.Errorf("%s: got %q (%v), want %s", variables, env, err, want)
		}
	}
	bomb := "V0=x"
	for i := range 64 {
		bomb += fmt.Sprintf(" V%d=$V%d$V%[2]d", i+1, i)
	}
	if _, err := expand(bomb); !errors.Is(err, runtime.ErrInvalid) {
		t.Errorf("values that keep doubling: %v", err)
	}
}
