package trust

import (
	"slices"
	"testing"
	"time"

	"berth/model"
)

// TestRaftGroupInCertificates checks that certificates contain the Raft group of the authority that has issued them.
func TestRaftGroupInCertificates(t *testing.T) {
	plain, err := NewAuthority(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := RaftGroupOf(plain.certificate); err == nil {
		t.Error("a certificate without the extension has a group")
	}
	first := model.RaftGroup{ID: "first"}
	groups := []model.RaftGroup{{}, first, first.Successor("second"), model.RaftGroup{}.Successor("third")}
	for i, group := range groups {
		authority := plain.WithRaftGroup(group)
		key, err := NewKey()
		if err != nil {
			t.Fatal(err)
		}
		chain, err := authority.Issue(key.Public(), Peer{"n", Server}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		identity, err := NewIdentity(key, chain)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := RaftGroupOf(identity.Certificate()); err != nil || got.ID != group.ID || !slices.Equal(got.Replaced, group.Replaced) {
			t.Errorf("the certificate has the group %v, %v, want %v", got, err, group)
		}
		for j, other := range groups {
			if plain.WithRaftGroup(other).HasRaftGroupOf(identity.Certificate()) != (i == j) {
				t.Errorf("the certificate has the group %v, compared with %v", group, other)
			}
		}
	}
}
