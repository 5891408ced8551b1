package input

import (
	"fmt"
	"strings"
	"testing"

	"berth/cmd/berth/local"
	"berth/test/support/tier"
)

func TestReadEnvFile(t *testing.T) {
	tier.Invariant(t)
	t.Setenv("OF_HOST", "mine")
	for text, want := range map[string]string{
		`A="x y" # comment`:              `A="x y"`,
		`export A='$OF_HOST \n "b"'`:     `A="$OF_HOST \\n \"b\""`,
		"A = x#y # comment\n\n# B=1\nC=": `A="x#y" C=""`,
		`A="tab\t\"q\" \$x $$y"`:         `A="tab\t\"q\" $x $y" .env:1: $$ in A is read as a single $. ` + dollarAdvice,
		"A='pa$$word'\nB=a$1$\nC=1 # $$": `A="pa$$word" B="a$1$" C="1"`,
		"A=pa${word":                     ".env:1: invalid ${...} reference in value. " + dollarAdvice,
		"\uFEFFB=\"1\r\n2\"\r\nA=3\r\n":  `B="1\n2" A="3"`,
		"A=1\nB=${A}2\nC=${NONE:-3}":     `A="1" B="12" C="3"`,
		"A=\"x${OF_HOST}\"":              `A="xmine" host OF_HOST`,
		"A=${NONE:-$OF_HOST}":            `A="mine" host OF_HOST`,
		"OF_HOST":                        `OF_HOST="mine" host OF_HOST`,
		"A='1\n2'\nB=pa$word\nNONE": `A="1\n2" B="pa" .env:3: ` +
			`B refers to an unset $variable, which expands to nothing. ` + dollarAdvice +
			" .env:4: NONE isn't set on this machine, so it won't be passed to the container",
		"A=1\nB=\"secret\nC=2":                          ".env:2: missing closing quote",
		"\nA=${NONE:?set it}":                           ".env:2: required variable NONE is missing a value: set it",
		"\xff\xfeA\x00":                                 ".env must be UTF-8 encoded",
		strings.Repeat("#", maxEnvFile):                 "",
		strings.Repeat("#", maxEnvFile+1):               ".env is too large for an env file (max 1 MiB)",
		"A=12345678\n" + strings.Repeat("A=$A$A\n", 64): ".env:18: variable references expand to more than 1 MiB",
	} {
		var got []string
		file, err := ReadEnvFile(local.ProcessEnv(), ".env", strings.NewReader(text))
		if err != nil {
			got, file = []string{err.Error()}, &EnvFile{}
		}
		for _, v := range file.Variables {
			got = append(got, fmt.Sprintf("%s=%q", v.Name, v.Value))
		}
		for _, name := range file.HostVariables {
			got = append(got, "host "+name)
		}
		got = append(got, file.Warnings...)
		if strings.Join(got, " ") != want {
			t.Errorf("%.60q: %.200s, want %s", text, strings.Join(got, " "), want)
		}
	}
}

// TestGrowthInOneLine checks that a line can't double a value without end.
func TestGrowthInOneLine(t *testing.T) {
	file, err := ReadEnvFile(local.ProcessEnv(), ".env", strings.NewReader(`A="x" `+strings.Repeat(`A="$A$A" `, 24)))
	if err != nil || len(file.Variables[0].Value) > 1<<maxUnsetNames {
		t.Errorf("the value has grown, or the file is refused: %v", err)
	}
}
