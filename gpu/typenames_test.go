package gpu

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestTypeName(t *testing.T) {
	for model, want := range map[string]string{
		"NVIDIA A100-SXM4-80GB":   "A100-SXM4-80GB",
		"NVIDIA H100 80GB HBM3":   "H100-80GB-HBM3",
		"NVIDIA H100 PCIe":        "H100-PCIE",
		"NVIDIA GeForce RTX 4090": "GEFORCE-RTX-4090",
		"Tesla T4":                "T4",
		"NVIDIA Tesla V100":       "V100",
		"nvidia l40s":             "L40S",
		"  L4  ":                  "L4",
		"Quadro  RTX\t8000":       "QUADRO-RTX-8000",
		"NVIDIA-Tesla_T4":         "T4",
		"NVIDIA":                  "NVIDIA",
		"":                        "",
	} {
		if got := TypeName(model); got != want {
			t.Errorf("TypeName(%q) = %q, want %q", model, got, want)
		}
	}
}

// matchType calls Matches for a device with a type. A type with MIG belongs to a MIG device.
func matchType(request, deviceType string) bool {
	info := Info{Type: deviceType}
	if NamesMIG(deviceType) {
		info.Parent = "GPU-a"
	}
	return Matches(request, &info)
}

func TestMatchType(t *testing.T) {
	for _, test := range []struct {
		request, device string
		want            bool
	}{
		{"a100", "A100-SXM4-80GB", true},
		{"A100-SXM4", "A100-SXM4-80GB", true},
		{"A100-SXM4-80GB", "A100-SXM4-80GB", true},
		{"NVIDIA A100-SXM4-80GB", "A100-SXM4-80GB", true},
		{"h100 80gb", "H100-80GB-HBM3", true},
		{"a10", "A100-SXM4-80GB", false},
		{"A100-SXM", "A100-SXM4-80GB", false},
		{"SXM4", "A100-SXM4-80GB", false},
		{"A100-SXM4-80GB-X", "A100-SXM4-80GB", false},
		{"A100 80GB", "A100-SXM4-80GB", true},
		{"a100-80 GB", "A100-SXM4-80GB", true},
		{"A100 40GB", "A100-SXM4-80GB", false},
		{"A100 PCIe 80GB", "A100-80GB-PCIE", true},
		{"80GB", "A100-SXM4-80GB", false},
		{"100", "A100-SXM4-80GB", false},
		{"4090", "GEFORCE-RTX-4090", true},
		{"RTX 4090", "GEFORCE-RTX-4090", true},
		{"RTX4090", "GEFORCE-RTX-4090", true},
		{"rtx-4090", "GEFORCE-RTX-4090", true},
		{"rtx_4090", "GEFORCE-RTX-4090", true},
		{"GeForce 4090", "GEFORCE-RTX-4090", true},
		{"NVIDIA GeForce RTX 4090", "GEFORCE-RTX-4090", true},
		{"NVIDIA-GeForce-RTX-4090", "GEFORCE-RTX-4090", true},
		{"3090ti", "GEFORCE-RTX-3090-TI", true},
		{"RTX3090Ti", "GEFORCE-RTX-3090-TI", true},
		{"4090", "GEFORCE-RTX-4080", false},
		{"409", "GEFORCE-RTX-4090", false},
		{"090", "GEFORCE-RTX-4090", false},
		{"rtx", "GEFORCE-RTX-4090", true},
		{"rtx", "A100-SXM4-80GB", false},
		{"A6000", "RTX-A6000", true},
		{"6000", "RTX-A6000", false},
		{"Quadro RTX 6000", "RTX-6000-ADA-GENERATION", false},
		{"titan rtx", "TITAN-RTX", true},
		{"h100, a100", "A100-SXM4-80GB", true},
		{"MIG 3g.40gb", "A100-SXM4-80GB-MIG-3G.40GB", true},
		{"a100 3g.40gb mig", "A100-SXM4-80GB-MIG-3G.40GB", true},
		{"MIG 1g.10gb", "A100-SXM4-80GB-MIG-3G.40GB", false},
		{"-", "T4", false},
		{"L4", "L40S", false},
		{"h100|a100", "A100-SXM4-80GB", true},
		{" h100 | a100 ", "A100-SXM4-80GB", true},
		{"h100||t4", "A100-SXM4-80GB", false},
		{"|", "T4", false},
		{"", "T4", true},
		{"  ", "T4", true},
	} {
		if got := matchType(test.request, test.device); got != test.want {
			t.Errorf("matchType(%q, %q) = %v, want %v", test.request, test.device, got, test.want)
		}
	}
}

// tokens draws the tokens of a type.
func tokens(t *rapid.T) []string {
	return rapid.SliceOfN(rapid.StringMatching(`[A-Z0-9]{1,6}`), 1, 4).Draw(t, "tokens")
}

func TestTypeNameIsStable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		prefix := rapid.SampledFrom([]string{"", "NVIDIA ", "Tesla ", "NVIDIA Tesla "}).Draw(t, "prefix")
		words := tokens(t)
		name := TypeName(prefix + strings.Join(words, " "))
		if again := TypeName(name); again != name {
			t.Fatalf("TypeName(%q) = %q: a canonical name changes", name, again)
		}
		if want := TypeName(strings.ToLower(prefix) + strings.ToLower(strings.Join(words, "-"))); name != want {
			t.Fatalf("%q in lower case with dashes is %q", name, want)
		}
	})
}

// A request that has only tokens of the type matches if and only if an item has the first token, which
// is the model.
func TestMatchTypeByWholeTokens(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		device := rapid.SliceOfNDistinct(rapid.StringMatching(`[A-F][0-9]{1,3}`), 1, 5, rapid.ID[string]).Draw(t, "tokens")
		var items []string
		want := false
		for range rapid.IntRange(1, 3).Draw(t, "items") {
			item := rapid.SliceOfNDistinct(rapid.SampledFrom(device), 1, len(device), rapid.ID[string]).Draw(t, "item")
			foreign := rapid.Bool().Draw(t, "foreign")
			want = want || slices.Contains(item, device[0]) && !foreign
			if foreign {
				item = append(item, "X"+device[0])
			}
			items = append(items, strings.ToLower(strings.Join(item, rapid.SampledFrom([]string{" ", "-", "_"}).Draw(t, "separator"))))
		}
		request := strings.Join(items, "|")
		if got := matchType(request, strings.Join(device, "-")); got != want {
			t.Fatalf("matchType(%q, %q) = %v, want %v", request, strings.Join(device, "-"), got, want)
		}
	})
}
