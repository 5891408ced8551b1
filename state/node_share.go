package state

import (
	"fmt"
	"slices"

	"berth/model"
	"berth/state/fit"
	"berth/state/memdb"
)

// A node can limit a share to the users that it lists (model.Share.Users). Three rules keep everybody else out:
//
//   - A run is placed only where its instance's owner is listed (SharesOf). Who starts the run doesn't matter, because
//     the owner chooses its code.
//   - A run is stopped when its node no longer lists the owner (revokeShares).
//   - Only listed users can get into the instance, change it or transfer it (checkShareAccess).
//
// The lists are in the nodes' configuration files, where the cluster can't edit them. So a removed user's name is
// marked as stale instead, and grants nothing until no node lists it anymore.

// SharesOf returns an instance's share mounts together with its workspace and owner, for checking them against the
// shares of a node.
func SharesOf(in memdb.Reader, workspace, owner string, mounts []model.ShareMount) fit.Shares {
	if len(mounts) == 0 {
		return fit.Shares{}
	}
	return fit.SharesOf(workspaces.Get(in, "id", workspace), NameInShares(in, owner), mounts)
}

// NameInShares returns the name to look for in a share's list of users. That's user, unless the name is stale because
// shares still list a removed user who had it. In that case it returns "", which no list has.
func NameInShares(in memdb.Reader, user string) string {
	if removed := removedUsers.Get(in, "id", user, scopeCluster); removed != nil && removed.IsStaleInShares {
		return ""
	}
	return user
}

// IsUser reports whether a name belongs to a person or a service account.
func (v View) IsUser(name string) bool { return userExists(v, name) || isServiceUser(v, name) }

// checkShareAccess returns an error if an instance has a share that's limited to users other than the caller. Cluster
// admins are exempt, because they can create an API key for any user.
func checkShareAccess(in memdb.Reader, by Caller, inst *model.Instance) error {
	if by.isClusterAdmin() {
		return nil
	}

	share := shareClosedTo(in, NameInShares(in, by.Principal), inst)
	if share == "" {
		return nil
	}
	return model.Errorf(model.CodeDenied,
		"can't access %s: it mounts share %s, which is limited to other users (you are %s)",
		inst.Name, share, by.Principal).
		Advise("Ask %s or a cluster admin", inst.Owner)
}

// CheckShareAccess returns an error if the caller mustn't get into an instance because of one of its shares.
func (v View) CheckShareAccess(by Caller, inst *model.Instance) error {
	return checkShareAccess(v, by, inst)
}

// shareClosedTo returns the name of a share that an instance can read but user can't, or "" if there is none.
//
// Nodes can list different users for the same share, so it checks every node where the instance has the share or could
// get it. The current node isn't enough, because a visitor can leave code behind for the next run, and the ranks of a
// gang can reach each other.
func shareClosedTo(in memdb.Reader, user string, inst *model.Instance) string {
	if len(inst.Spec.Shares) == 0 {
		return ""
	}

	owner := NameInShares(in, inst.Owner)
	for node := range nodes.Scan(in, "id") {
		for _, share := range node.ConfiguredShares() {
			if share.AllowsUser(user) || !inst.Spec.MountsShare(share.Name) {
				continue
			}

			// The instance can read the share if its owner is listed. It also can if the owner was listed when its
			// container started, because the mount stays until the container has stopped.
			if share.AllowsUser(owner) || isActiveOn(in, inst, node.ID) {
				return share.Name
			}
		}
	}
	return ""
}

// isActiveOn reports whether a node has an active run of inst, or of another part of the same array or gang.
func isActiveOn(in memdb.Reader, inst *model.Instance, node string) bool {
	for run := range runs.Scan(in, "node", node) {
		if run.Phase.IsActive() && (run.Instance == inst.ID || run.JobID() == inst.JobID()) {
			return true
		}
	}
	return false
}

// noteLimitedShare tells the owner of an instance with shared web apps that not everybody can open them.
func (t instanceRules) noteLimitedShare(inst *model.Instance) {
	if inst.Spec.WebAccess == model.WebOwner && len(inst.WebUsers) == 0 {
		return
	}
	if share := shareClosedTo(t, "" /* anybody */, inst); share != "" {
		t.addNotice(fmt.Sprintf("only the users of share %s can connect to %s", share, inst.Name))
	}
}

// revokeShares stops the runs on a node whose owners may no longer use one of their shares. A mount can't be taken away
// from a running container. before holds the shares of the node's previous report.
func (t nodeRules) revokeShares(node *model.Node, before []model.Share) {
	current := node.ConfiguredShares()
	limited := slices.DeleteFunc(slices.Clone(current), func(s model.Share) bool { return !s.IsLimited })

	// Treat a limited share that has been removed as one that lists nobody. Runs normally keep a removed share, but
	// without its list, nothing would say who may get into them.
	for _, share := range before {
		remains := slices.ContainsFunc(current, func(s model.Share) bool { return s.Name == share.Name })
		if share.IsLimited && !remains {
			limited = append(limited, model.Share{Name: share.Name, IsLimited: true})
		}
	}

	for _, share := range limited {
		for _, run := range slices.Collect(runs.Scan(t, "node", node.ID)) {
			running := run.Phase.IsActive() && run.Desired == model.RunDesiredRunning
			if !running || !run.Spec.MountsShare(share.Name) {
				continue
			}

			inst := instances.Get(t, "id", run.Instance)
			if inst != nil && !share.AllowsUser(NameInShares(t, inst.Owner)) {
				why := fmt.Sprintf("%s can no longer use share %s on node %s", inst.Owner, share.Name, node.Name)
				t.instances.stop(inst, model.ReasonShareRevoked, why)
			}
		}
	}
}

// sharesListing describes the shares that list a user, as in "faces on gpu-1".
func sharesListing(in memdb.Reader, user string) (places []string) {
	for node := range nodes.Scan(in, "id") {
		for _, share := range node.ConfiguredShares() {
			if slices.Contains(share.Users, user) {
				places = append(places, share.Name+" on "+node.Name)
			}
		}
	}
	return places
}

// markStaleInShares keeps the next user with a removed user's name from inheriting their shares.
func (r *removal) markStaleInShares(removed *removedUser) {
	places := sharesListing(r, removed.User)
	if len(places) == 0 {
		return
	}

	stale := *removed
	stale.IsStaleInShares = true
	removedUsers.Put(r, &stale)
	r.notes = append(r.notes,
		fmt.Sprintf("Remove %s from the users of these shares in berthd.toml: %s", removed.User, shortList(places)))
}

// clearStaleNames makes removed users' names usable in shares again, once no node lists them. before holds the shares
// that a node has just replaced.
func (t nodeRules) clearStaleNames(before []model.Share) {
	for _, share := range before {
		for _, user := range share.Users {
			removed := removedUsers.Get(t, "id", user, scopeCluster)
			if removed == nil || !removed.IsStaleInShares || len(sharesListing(t, user)) > 0 {
				continue
			}

			cleared := *removed
			cleared.IsStaleInShares = false
			removedUsers.Put(t, &cleared)
		}
	}
}
