package model

import (
	"testing"

	"berth/model/oci"
)

func TestImageCanBeCopied(t *testing.T) {
	owner := oci.Scope{Workspace: "w1", Owner: "anna"}
	const name = "docker.io/library/demo:1"
	for what, c := range map[string]struct {
		image     NodeImage
		reference string
		want      bool
	}{
		"same repository":  {NodeImage{Reference: name, Digest: "d", Pulled: true}, "demo:2", true},
		"other repository": {NodeImage{Reference: name, Digest: "d", Pulled: true}, "evil.example/demo:1", false},
		"invalid name":     {NodeImage{Reference: name, Digest: "d", Pulled: true}, "", false},
		"other digest":     {NodeImage{Reference: name, Digest: "e"}, name, false},
		"of the cluster":   {NodeImage{Reference: name, Digest: "d"}, "other", true},
		"of the owner":     {NodeImage{Reference: owner.StoredName(name), Digest: "d"}, name, true},
		"of another user":  {NodeImage{Reference: oci.Scope{Workspace: "w1", Owner: "bob"}.StoredName(name), Digest: "d"}, name, false},
	} {
		if got := c.image.CanBeCopied(owner, c.reference, "d"); got != c.want {
			t.Errorf("%s: %v, want %v", what, got, c.want)
		}
	}
}
