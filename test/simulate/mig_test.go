package simulate

import (
	"os"
	"strings"
	"testing"

	"berth/test/support/tier"
)

func TestBadSlicesAreNamedByTheirPlace(t *testing.T) {
	const (
		model   = "gpus:\n- model: A30\n  count: 2\n  slices: 4\n"
		profile = model + "  profiles:\n  - {name: 1g.6gb, slices: 1, instances: 4, size: 1, starts: [0, 1]}\n"
	)
	for _, test := range []struct{ file, want string }{
		{"", "f.yaml: gpus is empty"},
		{"gpus: [", "f.yaml: yaml: line 1"},
		{"gpus:\n- model: A30\n  colour: red\n", "f.yaml: line 3: field colour not found"},
		{"gpus:\n- model: A30\n  count: x\n", `f.yaml:3:10: "x" is no whole number`},
		{"gpus:\n- count: 1\n", "f.yaml:2:10: gpus has no model in entry 1"},
		{"gpus:\n- model: A30\n", "f.yaml:2:10: A30: count 0 is outside"},
		{"gpus:\n- model: A30\n  count: -1\n", "f.yaml:3:10: A30: count -1 is outside"},
		{"gpus:\n- model: A30\n  count: 1\n", "f.yaml:2:10: A30: slices 0"},
		{model, "f.yaml:2:10: A30: profiles is empty"},
		{model + "  profiles:\n  - {name: 7g, slices: 7}\n", "f.yaml:6:24: 7g: slices 7 is outside 1…4"},
		{model + "  profiles:\n  - {name: 1g, slices: 1}\n", "f.yaml:6:12: 1g: instances 0"},
		{model + "  profiles:\n  - {name: 1g, slices: 1, instances: 1}\n", "f.yaml:6:12: 1g: size 0"},
		{model + "  profiles:\n  - {name: 1g, slices: 1, instances: 1, size: 1}\n", "f.yaml:6:12: 1g: starts is empty"},
		{model + "  profiles:\n  - {name: 1g, slices: 1, instances: 1, size: 1, starts: [0, -1]}\n", "f.yaml:6:62: 1g: starts -1 is negative"},
		{model + "  profiles:\n  - {name: 1g, slices: 1, instances: 1, size: 1, starts: [0, 0]}\n", "f.yaml:6:62: 1g: starts 0 is negative or there twice"},
		{profile + "  - {name: 1g.6gb, slices: 1, instances: 4, size: 1, starts: [0]}\n",
			`f.yaml:7:12: A30: profiles has no name in entry 2, or one that was there before: "1g.6gb"`},
		{profile + strings.TrimPrefix(strings.ReplaceAll(profile, "slices: 1", "slices: 2"), "gpus:\n"),
			"f.yaml:11:28: 1g.6gb: slices 2: on another model such a slice takes 1"},
		{profile, "f.yaml: mixes is empty"},
		{profile + "mixes:\n  few: {1g.6gb: 1}\n  many: {2g.12gb: 1}\n", "f.yaml:9:10: many: asks for 2g.12gb, a profile that no GPU has; there are 1g.6gb"},
		{profile + "mixes:\n  few: {1g.6gb: often}\n", `f.yaml:8:17: "often" is no number`},
		{profile + "mixes:\n  few: {1g.6gb: -1}\n", "f.yaml:8:17: few: 1g.6gb -1 is no share"},
		{profile + "mixes:\n  few: {1g.6gb: 0}\n", "f.yaml:8:3: few: asks for nothing"},
	} {
		if _, err := ReadSlicedCluster("f.yaml", strings.NewReader(test.file)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%q: %v, want %s", test.file, err, test.want)
		}
	}
}

func TestAMixIsTheSameInAnyOrder(t *testing.T) {
	const profiles = "gpus: [{model: A30, count: 1, slices: 4, profiles: [{name: 1g, slices: " +
		"1, instances: 4, size: 1, starts: [0]}, {name: 2g, slices: 2, instances: 2, size: 2, starts: [0]}]}]\n"
	var got []AcceptedSlices
	for _, mix := range []string{"{1g: 2, 2g: 1}", "{2g: 1, 1g: 2}"} {
		c, err := ReadSlicedCluster("f.yaml", strings.NewReader(profiles+"mixes: {some: "+mix+"}"))
		if err != nil {
			t.Fatal(err)
		}
		accepted, err := c.Churn(t.Context(), &c.Mixes[0], FirstFitSlices, 1, 1, 1000)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, accepted)
	}
	if got[0] != got[1] {
		t.Errorf("the same seed gives %+v", got)
	}
}

// The first mix of the example reaches its goals. No mix has a worse result than with a simple
// rule.
func TestSlicesAccepted(t *testing.T) {
	tier.Gate(t)
	file, err := os.Open("../../docs/examples/mig.yaml")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	c, err := ReadSlicedCluster("mig.yaml", file)
	if err != nil {
		t.Fatal(err)
	}
	churn := func(i int, place SlicePolicy, load float64) AcceptedSlices {
		got, err := c.Churn(t.Context(), &c.Mixes[i], place, load, 1, 10_000)
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	for i := range c.Mixes {
		berth, best, first := churn(i, BerthSlices(), 1), churn(i, BestFitSlices, 1), churn(i, FirstFitSlices, 1)
		if berth.Slices < max(best.Slices, first.Slices) || berth.Requests < max(best.Requests, first.Requests) {
			t.Errorf("%s: %+v, best fit %+v, first fit %+v", c.Mixes[i].Name, berth, best, first)
		}
		if i == 0 && (berth.Slices < 0.722 || berth.Requests < 0.868) {
			t.Errorf("%s: %+v", c.Mixes[i].Name, berth)
		}
	}
	if low := churn(0, BerthSlices(), 0.01); low.Slices < 1 || low.Requests < 1 {
		t.Errorf("on GPUs that are nearly empty: %+v", low)
	}
}
