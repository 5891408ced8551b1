package queue

import (
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state"
)

// fairShare gives turns to users: a turn is the next position in the queue. A score measures recent GPU time and held
// resources. In each group of users, the user with the lowest score is next. Among the groups, the group whose next user
// has the account with the lowest score is next. Each turn raises the scores by the resources of the run, so the runs of
// different users alternate.
//
// A person's use follows the person into all workspaces, and to the person's service keys (state.PersonOf). A member is
// confirmed if a cluster admin or the identity provider has added the member to the workspace. Confirmed members have an
// account of their own, so only their own score counts. The other users of a group also share one account, so that
// nobody gets more turns by adding users or by creating workspaces.
type fairShare struct {
	view         state.View
	capacity     state.ResourceTotals // of the cluster
	attainable   map[string]int64     // by node: thousandths of GPUs that no interactive run or old job holds
	largestMilli int64                // the largest value of attainable, at least one GPU
	hasBrokenGPU map[string]bool      // by run
	fractions    map[string]float64   // cache of gpuFraction
	users        map[state.RunScope]*user
	accounts     map[state.RunScope]*account
	groups       map[state.RunScope]*group
	waiting      turnHeap[*group]             // groups with waiting runs
	ranks        map[*model.Run]guaranteeRank // of the sorted runs
}

// user is a person in one workspace, with the person's service keys.
type user struct {
	turnKey
	scope   state.RunScope
	use     *use // counts within the group: person.use for a confirmed member, otherwise person.own
	person  *account
	account *account // person, or the account that the unconfirmed users of the group share
	group   *group
	first   turn // the first turn that the user has got

	// The waiting runs, oldest first. The user's turns go to the interactive runs first, because a person waits for each.
	interactive, jobs []*model.Run
	ages              []int // of all these runs: the indexes among the runs of all users, oldest first
}

// takeNext removes the run that gets the user's next turn. The turn has the age of the user's oldest run.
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

// account has the use that counts against other groups. An account belongs to a person (and includes the
// workspaces that the person has created), or to all unconfirmed users of a workspace.
type account struct {
	use
	own     use     // of the members alone
	members []*user // the same person in several workspaces
	group   *group  // has the unconfirmed users of the account; nil: there are none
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

// read reads the hardware and the use on which the scores depend.
func (f *fairShare) read(now time.Time) {
	f.readHardware()
	f.readUse(now)
	f.largestMilli = gpu.MilliPerDevice
	for _, milli := range f.attainable {
		f.largestMilli = max(f.largestMilli, milli)
	}
}

// userOf returns a user, and creates the user, the account and the group if they are new.
func (f *fairShare) userOf(workspace, name string) *user {
	scope := state.RunScope{Workspace: workspace, User: name}
	if u := f.users[scope]; u != nil {
		return u
	}

	owner := state.RunScope{Workspace: workspace}
	if w := f.view.Workspace(workspace); w != nil && w.CreatedBy != "" {
		owner = state.RunScope{User: w.CreatedBy}
	}

	if person := state.PersonOf(f.view, name); person != name {
		f.users[scope] = f.userOf(workspace, person)
		return f.users[scope]
	}

	u := &user{
		scope:  scope,
		group:  getOrCreate(f.groups, owner),
		person: getOrCreate(f.accounts, state.RunScope{User: name}),
	}

	switch m := f.view.Member(workspace, name); {
	case m != nil && m.IsConfirmed && owner.User == "":
		u.account = u.person
		u.use = &u.person.use
	default:
		if !state.IsIndividual(f.view, name) {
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

// add adds to the use of the person and of the account.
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

// takeTurns orders runs of equal priority, given oldest first. The runs count for the scores of later calls too.
func (f *fairShare) takeTurns(runs []*model.Run) {
	for i, r := range runs {
		u := f.userOf(r.Workspace, r.User)
		if r.Kind == model.KindInteractive {
			u.interactive = append(u.interactive, r)
		} else {
			u.jobs = append(u.jobs, r)
		}

		u.ages = append(u.ages, i)
		if len(u.ages) == 1 {
			f.updateUser(u)
		}
	}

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

// updateOthers moves the other users and the group whose scores depend on an account, after a turn of u.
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

// updateUser moves a user and the user's group to their places in the heaps.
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
