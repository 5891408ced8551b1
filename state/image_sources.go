package state

import (
	"cmp"
	"iter"
	"slices"

	"berth/model"
	"berth/model/oci"
	"berth/state/memdb"
)

// ImageSources returns the reachable nodes that have spec's image and may send it to other nodes for owner's runs.
func (v View) ImageSources(owner oci.Scope, spec *model.RunSpec) iter.Seq[*model.Node] {
	canCopy := func(i model.NodeImage) bool { return i.CanBeCopied(owner, spec.Image, spec.ImageDigest) }
	return memdb.Filter(v.Nodes(), func(n *model.Node) bool {
		return n.Reachable && slices.ContainsFunc(n.Images, canCopy)
	})
}

// CanCopyImage reports whether a node can get spec's image for owner from another node or from a backup.
func (v View) CanCopyImage(owner oci.Scope, spec *model.RunSpec) bool {
	return memdb.First(v.ImageSources(owner, spec)) != nil || v.FindBackedUpImage(owner, spec.ImageDigest) != nil
}

// NodesGettingImage returns the reachable nodes that are fetching the same image as run, for runs that haven't started
// yet. The nodes are sorted by when their first such run was placed, so that all servers return the same order. If
// another run's image is private to a user or workspace, that run counts only if run's image has the same scope.
func (v View) NodesGettingImage(run *model.Run) []*model.Node {
	var others []*model.Run
	for other := range runs.Scan(v.txn, "node") {
		preparing := other.Phase == model.PhaseAssigned || other.Phase == model.PhasePulling
		if !preparing || other.Desired != model.RunDesiredRunning || !other.Spec.CanShareImage(&run.Spec) {
			continue
		}

		scope := v.ImageScope(other)
		public := scope == (oci.Scope{})
		if public || scope == v.ImageScope(run) {
			others = append(others, other)
		}
	}

	// A run's Epoch identifies the log entry that placed it.
	slices.SortFunc(others, func(a, b *model.Run) int {
		return cmp.Or(
			cmp.Compare(a.Epoch.Incarnation, b.Epoch.Incarnation),
			cmp.Compare(a.Epoch.Index, b.Epoch.Index),
			cmp.Compare(a.ID, b.ID),
		)
	})

	var found []*model.Node
	for _, other := range others {
		if n := v.Node(other.Node); n != nil && n.Reachable && !slices.Contains(found, n) {
			found = append(found, n)
		}
	}
	return found
}
