package queue

import (
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// fairShare orders the queue by letting users take turns, where a turn is the next position in the queue. A score
// measures recent GPU time and the resources held now, and the lowest score goes first. Each turn adds the run's
// resources to the scores, so the runs of different users alternate.
//
// Users compete in groups. A group is a workspace, or all the workspaces that one user (its creator) has created. Each
// turn is decided in two rounds:
//
//  1. Each group puts forward its user with the lowest score.
//  2. Of those users, the one with the lowest groupScore gets the turn.
//
// Usage is tallied in accounts. A person's account follows them into every workspace, and includes their service keys
// (state.PersonOf). What else counts against a user depends on whether they are confirmed, meaning that a cluster admin
// or the identity provider added them to a workspace that wasn't created by a user:
//
//   - A confirmed user is scored by their person's account in both rounds.
//   - A group's unconfirmed users also share an account, so that nobody can get more turns by adding users or creating
//     workspaces. They are scored by their own usage in round 1, and by the shared account (or by their person's
//     account, if that's higher) in round 2. If the group has a creator, the shared account is the creator's account.
//
// For example, Ann creates a workspace and adds Bob. Bob's runs there count in both his account and Ann's, so they
// lower Ann's standing in all her other workspaces. Within the new workspace, only what each of them ran is compared.
type fairShare struct {
	view     state.View
	capacity state.ResourceTotals // the cluster's total capacity

	// attainable holds, for each node ID, the thousandths of GPUs that aren't held by interactive runs or old jobs.
	attainable map[string]int64
	// largestMilli is the largest value in attainable, but at least one GPU.
	largestMilli int64

	hasBrokenGPU map[string]bool    // keyed by run ID
	fractions    map[string]float64 // cached results of gpuFraction
	users        map[state.RunScope]*user
	accounts     map[state.RunScope]*account
	groups       map[state.RunScope]*group
	waiting      turnHeap[*group]             // groups with waiting runs
	ranks        map[*model.Run]guaranteeRank // set by sort
}

// user is a person in one workspace, together with their service keys.
type user struct {
	turnKey
	scope state.RunScope

	// use is the usage that's scored within the group. It points to person.use if the user is confirmed, and to
	// person.own otherwise.
	use *use

	person  *account // the account that follows this person into every workspace
	account *account // person if the user is confirmed, and otherwise the group's shared account
	group   *group
	first   turn // the first turn that the user got

	// interactive and jobs are the user's waiting runs, oldest first. Interactive runs get the user's turns first,
	// because a person is waiting for each of them.
	interactive, jobs []*model.Run

	// ages has one entry per waiting run: its index in the list given to takeTurns, so lower is older. The first entry
	// breaks ties between equal scores.
	ages []int
}

// takeNext removes and returns the run that gets the user's next turn. The turn uses up the age of the user's oldest
// run, even if it goes to a younger interactive run.
func (u *user) takeNext() (run *model.Run) {
	from := &u.jobs
	if len(u.interactive) > 0 {
		from = &u.interactive
	}

	run = (*from)[0]
	*from = (*from)[1:]
	u.ages = u.ages[1:]
	return run
}

// turn is a run, with the scores that decided its position in the queue.
type turn struct {
	run                 *model.Run
	score, accountScore float64
}

// account is a tally of usage. It's a person's account, a group's shared account, or both at once if the person is the
// group's creator.
type account struct {
	use             // the person's usage, plus that of the unconfirmed users who share the account
	own     use     // the person's usage alone
	members []*user // the person in each of their workspaces
	group   *group  // the group whose unconfirmed users share the account, or nil if there is none
}

// group is a workspace, or all workspaces that one user has created.
type group struct {
	turnKey
	waiting turnHeap[*user] // users with waiting runs
}

func newFairShare(view state.View) *fairShare {
	return &fairShare{
		view:         view,
		attainable:   map[string]int64{},
		hasBrokenGPU: map[string]bool{},
		fractions:    map[string]float64{},
		users:        map[state.RunScope]*user{},
		accounts:     map[state.RunScope]*account{},
		groups:       map[state.RunScope]*group{},
	}
}

// read loads the hardware and usage that the scores depend on.
func (f *fairShare) read(now time.Time) {
	f.readHardware()
	f.readUse(now)

	f.largestMilli = gpu.MilliPerDevice
	for _, milli := range f.attainable {
		f.largestMilli = max(f.largestMilli, milli)
	}
}

// userOf returns the named user in a workspace, creating the user, account and group as needed.
func (f *fairShare) userOf(workspace, name string) *user {
	scope := state.RunScope{Workspace: workspace, User: name}
	if u := f.users[scope]; u != nil {
		return u
	}

	// The owner is the key of the group and of its shared account. A creator's key is also that of their own account.
	owner := state.RunScope{Workspace: workspace}
	if w := f.view.Workspace(workspace); w != nil && w.CreatedBy != "" {
		owner = state.RunScope{User: w.CreatedBy}
	}

	// A service key is an alias for the person that it belongs to.
	if person := state.PersonOf(f.view, name); person != name {
		f.users[scope] = f.userOf(workspace, person)
		return f.users[scope]
	}

	u := &user{
		scope:  scope,
		group:  getOrCreate(f.groups, owner),
		person: getOrCreate(f.accounts, state.RunScope{User: name}),
	}

	member := f.view.Member(workspace, name)
	hasCreator := owner.User != ""
	confirmed := member != nil && member.IsConfirmed && !hasCreator
	if confirmed {
		u.account = u.person
		u.use = &u.person.use
	} else {
		if !state.IsIndividual(f.view, name) {
			// The name may stand for different people in other workspaces, so don't share their usage.
			u.person = &account{}
		}
		u.account = getOrCreate(f.accounts, owner)
		u.use = &u.person.own
		u.account.group = u.group
	}

	u.person.members = append(u.person.members, u)
	f.users[scope] = u
	return u
}

func getOrCreate[T any](all map[state.RunScope]*T, key state.RunScope) *T {
	if all[key] == nil {
		all[key] = new(T)
	}
	return all[key]
}

// add adds usage to both the user's person and their account.
func (u *user) add(more use) {
	u.person.own.add(more)
	u.person.add(more)
	if u.account != u.person {
		u.account.add(more)
	}
}

// groupScore returns the score with which a user competes against other groups.
func (f *fairShare) groupScore(u *user) float64 {
	return max(u.person.score(&f.capacity), u.account.score(&f.capacity))
}

// takeTurns reorders runs in place by fair share. They must have equal priority and be sorted oldest first. Their
// resources also count toward the scores in later calls.
func (f *fairShare) takeTurns(runs []*model.Run) {
	for i, r := range runs {
		u := f.userOf(r.Workspace, r.User)
		if r.Kind == model.KindInteractive {
			u.interactive = append(u.interactive, r)
		} else {
			u.jobs = append(u.jobs, r)
		}

		u.ages = append(u.ages, i)
		if len(u.ages) == 1 { // the user's first run, so add them to the heap
			f.updateUser(u)
		}
	}

	// Give each position to the next user of the next group, and then update the scores that this affects.
	for i := range runs {
		g := f.waiting[0]
		u := g.waiting[0]
		runs[i] = u.takeNext()
		if u.first.run == nil {
			u.first = turn{runs[i], u.score, g.score}
		}

		u.add(f.requestedUse(runs[i]))
		f.updateUser(u)
		f.updateOthers(u.person, u)
		if u.account != u.person {
			f.updateOthers(u.account, u)
		}
	}
}

// updateOthers repositions the other users and the group whose scores depend on account a, after u has had a turn.
func (f *fairShare) updateOthers(a *account, u *user) {
	for _, member := range a.members {
		if member != u && len(member.ages) > 0 {
			f.updateUser(member)
		}
	}
	if a.group != nil && a.group != u.group {
		f.updateGroup(a.group)
	}
}

// updateUser repositions u and its group in their heaps.
func (f *fairShare) updateUser(u *user) {
	if len(u.ages) == 0 {
		u.group.waiting.remove(u)
	} else {
		u.group.waiting.put(u, u.use.score(&f.capacity), u.ages[0])
	}
	f.updateGroup(u.group)
}

func (f *fairShare) updateGroup(g *group) {
	if len(g.waiting) == 0 {
		f.waiting.remove(g)
		return
	}
	next := g.waiting[0]
	f.waiting.put(g, f.groupScore(next), next.age)
}
