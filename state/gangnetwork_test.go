package state

import (
	"fmt"
	"slices"
	"strings"

	"berth/model"
)

// gangAddressOf returns the usual address of a node in tests: 10.0.0.2 for n2.
func gangAddressOf(node string) string {
	host := hostOf(node)
	return fmt.Sprint("10.0.0.", host[len(host)-1]-'0')
}

// gangAddress parses address=IP or address=none in the report of a node.
func (l *line) gangAddress() string {
	return strings.TrimPrefix(l.get("address", gangAddressOf(l.word(0))), "none")
}

// showPeers prints the members of a gang as a run knows them.
func showPeers(r *model.Run) (out string) {
	for _, m := range r.Members {
		out += fmt.Sprintf("%s (%s) on %s at %q, VNI %d\n", m.Name, m.Run, m.NodeName, m.Address, m.VNI)
	}
	return out
}

// gangNetworksApart: no VNI belongs to two members, and the members that an active run knows never change.
func gangNetworksApart(before, after View, _ Command) error {
	owners := map[uint32]string{}
	for r := range after.AllRuns() {
		old := before.Run(r.ID)
		if old != nil && old.Phase.IsActive() && r.Phase.IsActive() && old.Epoch == r.Epoch && !slices.Equal(old.Members, r.Members) {
			return fmt.Errorf("the members of run %s have changed from %v to %v", r.ID, old.Members, r.Members)
		}
		if len(r.Members) > 0 && (len(r.Members) != r.Size || r.Members[r.Rank].Run != r.ID || r.Members[r.Rank].Node != r.Node) {
			return fmt.Errorf("run %s on %s is member %d of %d, but knows the members %v", r.ID, r.Node, r.Rank, r.Size, r.Members)
		}
		for _, m := range r.Members {
			if other, ok := owners[m.VNI]; ok && other != m.Run || m.VNI == 0 || m.VNI > model.MaxMemberVNI {
				return fmt.Errorf("run %s has VNI %d, which is invalid or belongs to %q", m.Run, m.VNI, other)
			}
			owners[m.VNI] = m.Run
		}
	}
	return nil
}
