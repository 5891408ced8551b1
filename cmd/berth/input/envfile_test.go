package input

import (
	"fmt"
	"strings"
	"testing"
)

func TestReadEnvFile(t *testing.T) {
	t.Setenv("OF_HOST", "mine")
	for text, want := range map[string]string{
		`A="x y" # comment`:              `A="x y"`,
		`export A='$OF_HOST \n "b"'`:     `A="$OF_HOST \\n \"b\""`,
		"A = x#y # comment\n\n# B=1\nC=": `A="x#y" C=""`,
		`A="tab\t\"q\" \$x $$y"`:         `A="tab\t\"q\" $x $y" .env:1: $$ in the value of A becomes one $: ` + dollarAdvice,
		"A='pa$$word'\nB=a$1$\nC=1 # $$": `A="pa$$word" B="a$1$" C="1"`,
		"A=pa${word":                     ".env:1: the value has ${ without the name of a variable and }: " + dollarAdvice,
		"\uFEFFB=\"1\r\n2\"\r\nA=3\r\n":  `B="1\n2" A="3"`,
		"A=1\nB=${A}2\nC=${NONE:-3}":     `A="1" B="12" C="3"`,
		"A=\"x${OF_HOST}\"":              `A="xmine" host OF_HOST`,
		"A=${NONE:-$OF_HOST}":            `A="mine" host OF_HOST`,
		"OF_HOST":                        `OF_HOST="mine" host OF_HOST`,
		"A='1\n2'\nB=pa$word\nNONE": `A="1\n2" B="pa" .env:3: ` +
			`the value of B loses a $ and the word after the $, because no variable has this name: ` + dollarAdvice +
			" .env:4: NONE has no value on this machine, so the container doesn't get it",
		"A=1\nB=\"secret\nC=2":                          ".env:2: the quote that ends the value is missing",
		"\nA=${NONE:?set it}":                           ".env:2: required variable NONE is missing a value: set it",
		"\xff\xfeA\x00":                                 ".env isn't in UTF-8: save the file in this encoding",
		strings.Repeat("#", maxEnvFile):                 "",
		strings.Repeat("#", maxEnvFile+1):               ".env is larger than 1 MiB: check that this is the right file",
		"A=12345678\n" + strings.Repeat("A=$A$A\n", 64): ".env:18: the references to other variables insert more than 1 MiB",
	} {
		var got []string
		file, err := ReadEnvFile(".env", strings.NewReader(text))
		if err != nil {
			got, file = []string{err.Error()}, &EnvFile{}
		}
		for _, v := range file.Variables {
			got = append(got, fmt.Sprintf("%s=%q", v.Name, v.Value))
		}
		for _, name := range file.OfHost {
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
	file, err := ReadEnvFile(".env", strings.NewReader(`A="x" `+strings.Repeat(`A="$A$A" `, 24)))
	if err != nil || len(file.Variables[0].Value) > 1<<maxUnsetNames {
		t.Errorf("the value has grown, or the file is refused: %v", err)
	}
}
