package model

import (
	"strings"
	"testing"
)

func TestNetworksOfAKey(t *testing.T) {
	key := &Restrictions{AllowedIPs: []string{"10.0.0.0/16"}}
	for networks, want := range map[string]bool{
		"10.0.0.0/16": true, "10.0.0.0/15": false, "10.0.3.4": true, "10.1.0.0/24": false, "10.0.3.4 10.1.0.0": false, "text": false, "": false,
	} {
		if got := key.Covers(strings.Fields(networks)); got != want {
			t.Errorf("the key covers %q: %v, want %v", networks, got, want)
		}
	}
}
