package model

import (
	"os/exec"
	"strings"
	"testing"
)

var awkwardValues = []string{
	"0.1", "-1", "a cat", "[64,64]", "a,b", "a/b", `{"a": "it's"}`, `"`, "'", "$HOME; `id` *", `back\slash\`, `\$x\"`, "a) #b &", "é ü",
}

// runScript replaces {p} in a script, and returns what the shell prints. In the script, ´ stands for a backquote.
func runScript(t *testing.T, shell, script, value string) string {
	t.Helper()
	script = strings.ReplaceAll(script, "´", "`")
	args := replaceInCommand([]string{shell}, []string{"-c", script}, map[string]string{"p": value})

	cmd := exec.Command(shell, args...)
	cmd.Env = []string{"PATH=/usr/bin:/bin", "want=" + value}
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out) + err.Error()
	}
	return strings.TrimSuffix(string(out), "\n")
}

func TestValuesInShellContexts(t *testing.T) {
	// Each script prints the value between angle brackets.
	tests := []struct {
		name     string
		script   string
		bashOnly bool
		values   []string // in addition to awkwardValues
	}{
		{name: "substitution", script: `out="$(printf '<%s>' {p})"; printf %s "$out"`},
		{name: "nested substitution", script: `printf %s "$(printf %s "$(printf '<%s>' "{p}")")"`},
		{name: "single quotes in substitution", script: `printf %s "$(printf '<%s>' '{p}')"`},
		{name: "backquotes", script: `out=´printf '<%s>' {p}´; printf %s "$out"`},
		{name: "quoted backquotes", script: `printf %s "´printf '<%s>' {p}´"`},
		{name: "quotes in backquotes", script: `printf %s "´printf '<%s>' "{p}"´"`},
		{name: "escaped quotes in backquotes", script: `printf %s "´printf '<%s>' \"{p}\"´"`},
		{name: "nested backquotes", script: `a=´b=\´printf '<%s>' {p}\´; printf %s "$b"´; printf %s "$a"`},
		{name: "heredoc", script: "cat <<EOF\n<{p}>\nEOF", values: []string{"", "EOF"}},
		{name: "quoted heredoc", script: "cat <<'EOF'\n<{p}>\nEOF"},
		{name: "escaped heredoc", script: "cat <<E\\OF\n<{p}>\nEOF"},
		{name: "indented heredoc", script: "cat <<-EOF\n\t<{p}>\n\tEOF"},
		{name: "second heredoc", script: ": <<'A'; cat <<B\n{p}\nA\n<{p}>\nB"},
		{name: "substitution in heredoc", script: "cat <<EOF\n$(printf '<%s>' {p})\nEOF"},
		{name: "backquotes in heredoc", script: "cat <<EOF\n´printf '<%s>' \"{p}\"´\nEOF"},
		{name: "heredoc in substitution", script: "printf %s \"$(cat <<'EOF'\n<{p}>\nEOF\n)\""},
		{name: "heredoc in backquotes", script: "a=´cat <<EOF\n<{p}>\nEOF\n´; printf %s \"$a\""},
		{name: "after heredoc", script: ": <<EOF\nit's\nEOF\nprintf '<%s>' {p}"},
		{name: "default", script: `printf '<%s>' ${x:-{p}}`},
		{name: "quoted default", script: `printf '<%s>' "${x:-{p}}"`, values: []string{""}},
		{name: "quotes in quoted default", script: `printf '<%s>' "${x:-"{p}"}"`},
		{name: "default in heredoc", script: "cat <<EOF\n<${x:-{p}}>\nEOF"},
		{name: "prefix", script: `x="$want<$want>"; printf %s "${x#{p}}"`, values: []string{"#"}},
		{name: "comment", script: "true;# it's {p}\nprintf '<%s>' {p} # {p}"},
		{name: "case pattern", script: `case $want in {p}) printf '<%s>' "$want";; esac`, values: []string{"", "esac"}},
		{name: "case word", script: `case {p} in "$want") printf '<%s>' {p}"";; esac`, values: []string{""}},
		{name: "after backslash", script: `printf '<%s>' \{p}`},
		{name: "after quoted backslash", script: `x="\{p}"; printf '<%s>' "${x#?}"`},
		{name: "before redirection", script: `printf '<%s>' {p}>out; cat out`, values: []string{"1"}},
		{name: "C string", script: `printf %s $'\x3c{p}>'`, bashOnly: true},
		{name: "here-string", script: `printf '<%s>' "$(cat <<< {p})"`, bashOnly: true, values: []string{""}},
		{name: "test", script: `[[ {p} == "$want" && $want == {p} ]] && printf '<%s>' "$want"`, bashOnly: true, values: []string{"", "-n"}},
		{name: "regexp", script: `[[ $want =~ ^{p}$ && ! 0x1 =~ ^{p}$ ]] && printf '<%s>' "$want"`, bashOnly: true},
		{name: "replacement", script: `x="<$want>"; x="${x/{p}/@}"; printf %s "${x/@/{p}}"`, bashOnly: true},
		{name: "array", script: `a=({p}); printf '<%s>' "${a[@]}"`, bashOnly: true},
		{name: "brace expansion", script: `set -- {x,{p}}; shift; printf '<%s>' "$@"`, bashOnly: true},
		{name: "process substitution", script: `cat <(printf '<%s>' {p})`, bashOnly: true},
		{name: "unparsable", script: "printf '<%s>' \"{p}\"; exit\necho ${(U)x}"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			shells := []string{"bash", "sh"}
			if tt.bashOnly {
				shells = shells[:1]
			}
			for _, shell := range shells {
				for _, value := range append(tt.values, awkwardValues...) {
					if got := runScript(t, shell, tt.script, value); got != "<"+value+">" {
						t.Errorf("%s: value %q printed %q", shell, value, got)
					}
				}
			}
		})
	}
}

// These apostrophes don't quote. bash still pairs them up, so there a value with another one is a syntax error.
func TestValueBetweenApostrophesInDefault(t *testing.T) {
	const value = `$HOME "a}`
	for _, shell := range []string{"bash", "sh"} {
		if got := runScript(t, shell, `printf %s "${x:-'{p}'}"`, value); got != "'"+value+"'" {
			t.Errorf("%s printed %q", shell, got)
		}
	}
}

func TestValuesInArithmetic(t *testing.T) {
	for _, shell := range []string{"bash", "sh"} {
		for _, value := range []string{"6", "2*3", "7 - 1"} {
			if got := runScript(t, shell, `echo $(({p})) "$(( {p} ))"`, value); got != "6 6" {
				t.Errorf("%s: value %q printed %q", shell, value, got)
			}
		}
	}
}

func TestValueThatEndsHeredocIsRefused(t *testing.T) {
	tests := []struct {
		script  string
		refused bool
	}{
		{"cat <<EOF\n{p}\nEOF", true},
		{"cat <<-'EOF'\n\t{p}\n\tEOF", true},
		{"cat <<\"MY_EOF\"\na\nMY_{p}\nMY_EOF", true},
		{"cat <<EOF\n\t{p}\nEOF", false},
		{"cat <<EOF\nword: {p}\nEOF\n{p}", false},
		{"cat <<END\n{p}\nEND", false},
	}
	for _, tt := range tests {
		array := &Instance{
			Name:     "s",
			Kind:     KindJob,
			Spec:     RunSpec{Command: []string{"sh", "-c", tt.script}},
			JobArray: NewArray(&ArraySpec{Sweep: []SweepParameter{{"p", []string{"longest", "EOF"}}}}),
		}
		if err := array.validateArray(); (err != nil) != tt.refused {
			t.Errorf("%q: error is %v, want refused = %t", tt.script, err, tt.refused)
		}
	}
}

// Every server expands the script when it applies the log, so no script may crash it or exhaust its memory.
func TestHostileScripts(t *testing.T) {
	var backquotes string
	for depth := range 100 {
		backquotes += strings.Repeat(`\`, depth) + "`a "
	}
	backquotes += "{p} "
	for depth := 99; depth >= 0; depth-- {
		backquotes += strings.Repeat(`\`, depth) + "` "
	}

	scripts := []string{
		backquotes,
		"echo {p} $((" + strings.Repeat("(", MaxArgumentSize-20),
		"echo {p} $((" + strings.Repeat("!", MaxArgumentSize-20) + "1))",
		"echo {p} " + strings.Repeat("$(", 1<<20),
		"echo {p} berthvalue7_ berth\\\nvalue9_",
		"echo {p} berth\\\nvalue9_",
	}
	for _, script := range scripts {
		got := replaceInCommand(nil, []string{"sh", "-c", script}, map[string]string{"p": `\`})[2]
		if strings.Contains(got, "{p}") || len(got) > len(script)+100 {
			t.Errorf("%.40q became %.40q (%d bytes)", script, got, len(got))
		}
	}
}
