package nvml

import "testing"

func TestFormOfUUIDs(t *testing.T) {
	for text, want := range map[string]bool{"GPU-1": true, "MIG-1": true, "0": false} {
		if IsUUID(text) != want {
			t.Errorf("%q: %v", text, !want)
		}
	}
}
