package workload

import (
	"strings"
	"testing"

	"berth/model"
)

func TestSweepValues(t *testing.T) {
	for list, want := range map[string]string{
		"1e-3, 3e-4":                    "1e-3|3e-4",
		"meta-llama/Llama-3.1-8B,gpt2":  "meta-llama/Llama-3.1-8B|gpt2",
		`[64,64],[128],(1,2),{"a":1,b}`: `[64,64]|[128]|(1,2)|{"a":1,b}`,
		`a\,b,c`:                        "a,b|c",
		",--amp":                        "|--amp",
		"sad :(,a cat":                  "sad :(|a cat",
		"../a,v1..v2":                   "../a|v1..v2",
		"0,8..10":                       "0|8|9|10",
		"-1..1":                         "-1|0|1",
		"0..0.35:0.1":                   "0|0.1|0.2|0.3",
		"1e-4..1e-2:x10":                "0.0001|0.001|0.01",
		"16..64:x2":                     "16|32|64",
		"1,2,":                          "error",
		"1..9999,1..2":                  "error",
		"08..10":                        "08|09|10",
		"1E+1..1e2:x10":                 "10|100",
		"0...5":                         "error",
		"5..1":                          "error",
		"0.1..0.5":                      "error",
		"1..2:0":                        "error",
		"0..1:x10":                      "error",
		"1..2:x1.0001":                  "error",
		"0..10000":                      "error",
		"":                              "error",
	} {
		got := "error"
		if values, err := valuesOf(list); err == nil {
			got = strings.Join(values, "|")
		}
		if got != want {
			t.Errorf("%s: %s, want %s", list, got, want)
		}
	}
	if values, err := valuesOf("1..10000"); err != nil || len(values) != 10000 {
		t.Errorf("the largest range: %v", err)
	}
}

// valuesOf returns the values of the members for a list of --sweep.
func valuesOf(list string) ([]string, error) {
	sweep, err := parseSweep("x=" + list)
	if err != nil {
		return nil, err
	}
	spec, err := (&model.ArraySpec{Sweep: sweep}).WithoutRanges()
	if err != nil {
		return nil, err
	}
	return spec.Sweep[0].Values, nil
}
