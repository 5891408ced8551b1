package workload

import (
	"testing"

	"berth/model"
)

func TestParsePortMapping(t *testing.T) {
	named := []model.Port{{Name: "web", Number: "8888"}}
	for text, want := range map[string][2]int{"1": {1, 1}, "65535": {65535, 65535}, "0:1": {0, 1}, "65535:web": {65535, 8888}, "web": {8888, 8888}} {
		local, remote, err := parsePortMapping(text, named)
		if err != nil || [2]int{local, remote} != want {
			t.Errorf("%s: %d:%d, %v, want %v", text, local, remote, err, want)
		}
	}
	for _, text := range []string{"0", "65536", "-1:1", "65536:1", "1:0", "1:65536", "ssh", ""} {
		if local, remote, err := parsePortMapping(text, named); err == nil {
			t.Errorf("%q was accepted as %d:%d", text, local, remote)
		}
	}
}
