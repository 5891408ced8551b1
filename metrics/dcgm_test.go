package metrics

import "testing"

func TestValidDCGMNames(t *testing.T) {
	for names, want := range map[DCGMNames]bool{"": true, DCGM48: true, DCGM49: true, DCGMBoth: true, "5": false} {
		if names.IsValid() != want {
			t.Errorf("%q: %v", names, !want)
		}
	}
}
