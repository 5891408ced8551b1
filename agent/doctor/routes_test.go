package doctor

import "testing"

func TestRoutePrefix(t *testing.T) {
	for words, want := range map[[2]string]string{
		{"0000590A", "0000FFFF"}: "10.89.0.0/16",
		{"000200C0", "00FFFFFF"}: "192.0.2.0/24",
		{"0101A8C0", "FFFFFFFF"}: "192.168.1.1/32",
		{"00000000", "00000000"}: "0.0.0.0/0",
		{"Destination", "Mask"}:  "invalid Prefix",
		{"00", "00"}:             "invalid Prefix",
	} {
		if got := routePrefix(words[0], words[1]); got.String() != want {
			t.Errorf("%v: %v, want %s", words, got, want)
		}
	}
}
