package model

import (
	"os/exec"
	"slices"
	"testing"
)

// TestValuesReachTheProgram runs the lines with a real shell.
func TestValuesReachTheProgram(t *testing.T) {
	for _, value := range []string{"0.1", "-1", "a cat", "[64,64]", `{"a": "it's"}`, "$HOME; `id` *", `back\slash`} {
		for _, line := range []string{
			"printf '<%s>' {model.x-y}", "printf '<%s>' '{model.x-y}'", `printf "<%s>" "{model.x-y}"`, "# it's a comment\nprintf '<%s>' {model.x-y}",
		} {
			command := append([]string{"/bin/sh", "-e"}, replaceInCommand([]string{"/bin/sh", "-e"}, []string{"-c", line}, map[string]string{"model.x-y": value})...)
			if out, err := exec.Command(command[0], command[1:]...).Output(); err != nil || string(out) != "<"+value+">" {
				t.Errorf("%q with %q gives %q, %v", line, value, out, err)
			}
		}
	}
}

func TestEmptyValueIsNoArgument(t *testing.T) {
	got := replaceInCommand(nil, []string{"train", "{amp}", "", "--name={amp}", "{text}"}, map[string]string{"amp": "", "text": "a cat"})
	if want := []string{"train", "", "--name=", "a cat"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
