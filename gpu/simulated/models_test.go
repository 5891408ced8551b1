package simulated

import (
	"fmt"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for input, want := range map[string]string{
		"A100-SXM4-80GB:8":            "A100-SXM4-80GB:8",
		"a100-sxm4-80gb:8":            "A100-SXM4-80GB:8",
		" NVIDIA H100 80GB HBM3 : 1 ": "H100-80GB-HBM3:1",
		"T4:64":                       "T4:64",
		"a100:8":                      "A100-SXM4-80GB:8",
		"rtx 4090:2":                  "GEFORCE-RTX-4090:2",
	} {
		got, err := Parse(input)
		if err != nil {
			t.Errorf("%q: %v", input, err)
			continue
		}
		if text := fmt.Sprintf("%s:%d", got.Model.Type(), got.Count); text != want {
			t.Errorf("%q: read as %q, want %q", input, text, want)
		}
	}
}

func TestParseSaysWhatIsWrong(t *testing.T) {
	for input, want := range map[string]string{
		"":                   "expected MODEL:COUNT",
		"A100-SXM4-80GB":     "expected MODEL:COUNT",
		":8":                 "expected MODEL:COUNT",
		"A101:8":             `unknown model "A101" (available: A100-SXM4-80GB, `,
		"T4:0":               "between 1 and 64",
		"T4:65":              "between 1 and 64",
		"T4:-1":              "between 1 and 64",
		"T4:":                "between 1 and 64",
		"T4:8:2":             `got "8:2"`,
		"T4:2,L4:2":          `got "2,L4:2"`,
		"T4:999999999999999": "between 1 and 64",
	} {
		got, err := Parse(input)
		if err == nil {
			t.Errorf("%q: accepted as %+v", input, got)
			continue
		}
		if !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), `"`+input+`"`) {
			t.Errorf("%q: error %q; want it to name the value and say %q", input, err, want)
		}
	}
}

// Every displayed type is a valid input.
func TestEverySimulatedTypeCanBeParsed(t *testing.T) {
	for _, name := range Types() {
		got, err := Parse(name + ":2")
		if err != nil || got.Model.Type() != name || got.Count != 2 {
			t.Errorf("%s: read as %+v, %v", name, got, err)
		}
		if got.Model.MemoryMiB < 8192 {
			t.Errorf("%s: %d MiB of memory", name, got.Model.MemoryMiB)
		}
	}
}
