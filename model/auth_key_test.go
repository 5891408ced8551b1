package model

import "testing"

func TestParseKey(t *testing.T) {
	for text, want := range map[string]bool{"berth_a_b": true, "berth__b": false, "berth_a_": false, "berth_a": false, "a_b": false} {
		if _, _, ok := ParseKey(text); ok != want {
			t.Errorf("%q is a key: %v, want %v", text, ok, want)
		}
	}
}
