package redact

import "testing"

func TestMasker(t *testing.T) {
	masker := NewMasker([]string{"hf_Token1234", "1"})
	for text, want := range map[string]string{
		"a hf_Token1234 b": "a ************ b",
		"key hf_Token12…":  "key **********…",
		"top1 hf_Tok":      "top1 hf_Tok",
		"a long text…":     "a long text…",
		"":                 "",
	} {
		if got := masker.Mask(text); got != want {
			t.Errorf("Mask(%q) = %q, want %q", text, got, want)
		}
	}
}
