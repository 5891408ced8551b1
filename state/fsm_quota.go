package state

import (
	"cmp"
	"fmt"
	"iter"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// The whole replicated state is in the memory of each server, so users must not make it grow without end. "Space" is the
// estimated number of bytes of their rows, and has nothing to do with disks. Each write updates the sums (updateSpace),
// and checkSpace refuses a command that exceeds a quota.

// usedSpace is how many bytes of the replicated state an owner uses. An owner is one of:
//   - a workspace that a cluster admin has created;
//   - all workspaces together that a user has created without being a cluster admin;
//   - a user, for API keys that are valid in all workspaces, and for requests with such keys.
//
// Rows with a User count the part that one user has in these workspaces. Every write updates the sums. Snapshots don't
// contain the sums, so a restore computes them again.
type usedSpace struct {
	Owner string // see spaceOwnerOf
	User  string // whose rows are counted; empty: all rows of the owner
	Kind  spaceKind
	Rows  int64
	Bytes int64
}

var usedSpaces = memdb.NewTable("spaces", func(s *usedSpace) []byte { return memdb.Key(s.Owner, s.User, string(s.Kind)) })

// spaceKind is a kind of rows with a common limit.
type spaceKind string

const (
	spaceObjects  spaceKind = "objects"  // instances, volumes, names of images, members, keys, secrets
	spaceProjects spaceKind = "projects" // separate limit, because projects have no quota per member
	spaceRuns     spaceKind = "runs"     // that haven't ended
	spaceHistory  spaceKind = "history"  // ended jobs and runs, volumes of jobs, usage; see historySpaceOf
	spaceRequests spaceKind = "requests" // with an Idempotency-Key
)

// spaceLimit is the space that each owner may use for a kind of rows.
type spaceLimit struct {
	bytes        int64
	what, advice string
}

func spaceLimitOf(in memdb.Reader, kind spaceKind) spaceLimit {
	switch c := capacityOf(in); kind {
	case spaceObjects:
		return spaceLimit{c.ObjectBytes, "instances, volumes, images, members, API keys and secrets",
			"Delete some, or ask a cluster admin for the enterprise plan"}
	case spaceProjects:
		return spaceLimit{c.ProjectBytes, "projects", "Delete some, or ask a cluster admin for the enterprise plan"}
	case spaceRuns:
		return spaceLimit{c.RunBytes, "queued and active runs", "Wait for some runs to finish, or ask a cluster admin for the enterprise plan"}
	case spaceHistory:
		return spaceLimit{c.HistoryBytes, "finished jobs and runs",
			"Delete old jobs (their runs are removed within a day): berth job prune --older-than 30d"}
	case spaceRequests:
		return spaceLimit{c.RequestBytes, "requests with an Idempotency-Key in the last 24h", "Send fewer requests, or omit that header"}
	}
	return spaceLimit{}
}

// enterpriseFactor multiplies the limits of a workspace with the plan enterprise.
const enterpriseFactor = 16

// memberDivisor limits a member who is neither owner nor admin to a quarter of the space of the workspace.
const memberDivisor = 4

// Bytes that a row needs besides its texts, with indexes and derived rows.
const (
	rowSpace     = 2 << 10
	outcomeSpace = 512
	networkSpace = 64 // the text of an IP network, and its header
	// workspaceSpace is large because all lists of workspaces and the metrics grow with them.
	workspaceSpace = 256 << 10
)

// spaceUse says how much space a row uses, and whose. The zero value means that the row has other limits.
type spaceUse struct {
	workspace string // empty: the row belongs to the user alone
	user      string // empty: the row belongs to the whole workspace
	kind      spaceKind
	bytes     int
}

// checkSpace refuses the log entry of a user if a row that the entry has added exceeds a limit. Rows that the cluster
// itself adds, such as restarted runs, are never refused.
func (t *entryTx) checkSpace() error {
	if !t.env.Role.IsMember() {
		return nil
	}
	for _, s := range t.grown {
		if err := checkSpaceOf(t, s); err != nil {
			return err
		}
	}
	return nil
}

func checkSpaceOf(in memdb.Reader, s spaceUse) error {
	if s.kind == spaceHistory || s.kind == spaceRuns { // each run becomes history
		if err := checkHistory(in, s); err != nil || s.kind == spaceHistory {
			return err
		}
	}

	if user := limitedMember(in, s); user != "" {
		if sum, limit := spaceOf(in, s, user); sum.Bytes > limit.bytes {
			return spaceError("user "+user, sum, limit)
		}
	}

	sum, limit := spaceOf(in, s, "")
	if sum.Bytes <= limit.bytes {
		return nil
	}
	return spaceError(ownerName(in, sum.Owner), sum, limit)
}

func spaceError(name string, sum usedSpace, limit spaceLimit) error {
	return model.Errorf(model.CodeConflict, "metadata quota (%s) exceeded: %s would have %d %s",
		words.Bytes(limit.bytes), name, sum.Rows, limit.what).Advise("%s", limit.advice)
}

// checkRequestSpace refuses a new request with an Idempotency-Key if the user has sent too many.
func (t *entryTx) checkRequestSpace() error {
	if t.env.IdempotencyKey == nil || !t.env.Role.IsMember() {
		return nil
	}
	return checkSpaceOf(t, spaceUse{workspace: t.env.Workspace, user: t.env.Principal, kind: spaceRequests})
}

func spaceUseOf(row any) spaceUse {
	switch r := row.(type) {
	case *model.Instance:
		size := rowSpace + r.TextSize() + networkSpace*len(r.SSHKeyRestrictions.AllowedIPs)
		if r.Array != "" { // the row comes and goes with the run, and arrayUpdate.addMember checks only the space for runs
			return spaceUse{r.Workspace, r.Owner, spaceRuns, size}
		}
		if !r.EndedAt.IsZero() {
			return spaceUse{r.Workspace, r.Owner, spaceHistory, size}
		}
		return spaceUse{r.Workspace, r.Owner, spaceObjects, size}
	case *model.NamedSecret:
		return spaceUse{r.Workspace, r.Owner, spaceObjects, rowSpace + r.Size()}
	case *model.AuthorizedKeys:
		return spaceUse{r.Workspace, r.User, spaceObjects, rowSpace + r.TextSize()}
	case *model.NotificationTarget:
		return spaceUse{r.Workspace, r.User, spaceObjects, targetSpace}
	case *model.Project:
		return spaceUse{r.Workspace, "", spaceProjects, rowSpace + len(model.TextOf(r.Description)) + len(r.Settings)}
	case *model.Volume:
		if r.Job != "" {
			return spaceUse{r.Workspace, r.Owner, spaceHistory, outcomeSpace}
		}
		return spaceUse{r.Workspace, r.Owner, spaceObjects, rowSpace}
	case *model.ImageName:
		if r.Workspace != "" {
			return spaceUse{r.Workspace, r.Owner, spaceObjects, rowSpace + len(r.Reference)}
		}
	case *model.Member:
		return spaceUse{r.Workspace, "", spaceObjects, rowSpace}
	case *model.Workspace:
		size := workspaceSpace
		if !r.DeletedAt.IsZero() {
			size = rowSpace
		}
		return spaceUse{r.ID, "", spaceObjects, size + len(model.TextOf(r.Description)) + len(r.Settings)}
	case *model.Key:
		return spaceUse{r.Workspace, r.User, spaceObjects, rowSpace + len(r.Name) + len(r.AllowedIPs)*networkSpace}
	case *model.Run:
		if r.Phase.IsTerminal() {
			return spaceUse{r.Workspace, r.User, spaceHistory, rowSpace + r.Spec.TextSize()}
		}
		return spaceUse{r.Workspace, r.User, spaceRuns, rowSpace + r.Spec.TextSize()}
	case *billing.Usage:
		return spaceUse{r.Workspace, r.User, spaceHistory, outcomeSpace}
	case *model.LedgerEntry:
		if r.Model != "" { // each language model has its own entries, and callers can invent any number of model names
			return spaceUse{r.Workspace, r.User, spaceHistory, outcomeSpace}
		}
	case *outcome: // the stored result of a request, for retries
		if r.User != "" {
			return spaceUse{r.Workspace, r.User, spaceRequests, outcomeSpace + r.Result.textSize()}
		}
	}
	return spaceUse{}
}

// spaceOwnerOf returns whose space a row uses.
func spaceOwnerOf(in memdb.Reader, s spaceUse) string {
	if s.workspace == "" {
		return "user " + s.user
	}
	if w := workspaces.Get(in, "id", s.workspace); w != nil && w.CreatedBy != "" {
		return "workspaces created by " + w.CreatedBy
	}
	return s.workspace
}

// LimitOwner returns whose limits a workspace uses, such as "workspace vision" or "all workspaces of user anna". The
// workspaces that an ordinary user has created share their limits, because the user could otherwise get more space by
// creating more workspaces.
func (v View) LimitOwner(workspaceID string) string {
	return ownerName(v.txn, spaceOwnerOf(v.txn, spaceUse{workspace: workspaceID}))
}

func ownerName(in memdb.Reader, owner string) string {
	if w := workspaces.Get(in, "id", owner); w != nil {
		return "workspace " + w.Slug
	}
	return owner
}

// updateSpace updates the sums after a write; nil stands for no row. It returns the space of the
// row if the row has become larger, or has left the history.
func updateSpace(txn *memdb.Txn, before, after any) (grown spaceUse) {
	from := spaceUseOf(before)
	to := spaceUseOf(after)
	if from == to {
		return spaceUse{}
	}
	addSpace(txn, from, -1)
	addSpace(txn, to, 1)
	if to.bytes > from.bytes || from.kind == spaceHistory && to.kind != spaceHistory {
		return to
	}
	return spaceUse{}
}

func addSpace(txn *memdb.Txn, s spaceUse, sign int64) {
	if s.kind == "" {
		return
	}
	owner := spaceOwnerOf(txn, s)
	addToSum(txn, usedSpace{Owner: owner, Kind: s.kind}, s, sign)
	if s.workspace != "" && s.user != "" {
		addToSum(txn, usedSpace{Owner: owner, User: s.user, Kind: s.kind}, s, sign)
	}
}

func addToSum(txn *memdb.Txn, sum usedSpace, s spaceUse, sign int64) {
	if old := usedSpaces.Get(txn, "id", sum.Owner, sum.User, string(sum.Kind)); old != nil {
		sum = *old
	}
	sum.Rows += sign
	sum.Bytes += sign * int64(s.bytes)
	if sum.Rows == 0 {
		usedSpaces.Delete(txn, &sum)
		return
	}
	usedSpaces.Put(txn, &sum)
}

// spaceOf returns the space that the owner of a row uses, and the limit. With a user it is the
// space of this user's rows.
func spaceOf(in memdb.Reader, s spaceUse, user string) (sum usedSpace, limit spaceLimit) {
	limit = spaceLimitOf(in, s.kind)
	if w := workspaces.Get(in, "id", s.workspace); w != nil && w.Plan == model.PlanEnterprise {
		limit.bytes *= enterpriseFactor
	}
	if user != "" {
		limit.bytes /= memberDivisor
	}
	if found := usedSpaces.Get(in, "id", spaceOwnerOf(in, s), user, string(s.kind)); found != nil {
		sum = *found
	}
	return sum, limit
}

// limitedMember returns the user of a row if this user may have only a part of the workspace's
// space: so no member can stop the work of the others. Owners and admins may use all.
func limitedMember(in memdb.Reader, s spaceUse) string {
	if m := members.Get(in, "id", s.workspace, s.user); m != nil && m.Role == model.RoleMember {
		return s.user
	}
	return ""
}

// historySpaceOf returns the space that the history of a row's user takes, and the limit. Each user has a limit of their
// own, so nobody is refused for the history of others. If the histories of all users together exceed the space of the
// workspace, that space is divided equally among the users: otherwise many users could fill the memory of the servers.
func historySpaceOf(in memdb.Reader, s spaceUse) (sum usedSpace, limit spaceLimit) {
	s.kind = spaceHistory
	sum, limit = spaceOf(in, s, s.user)
	if all, ofAll := spaceOf(in, s, ""); all.Bytes > ofAll.bytes {
		users := memdb.Count(usedSpaces.Scan(in, "id", all.Owner), func(u *usedSpace) bool { return u.Kind == spaceHistory && u.User != "" })
		limit.bytes = ofAll.bytes / int64(max(users, memberDivisor))
	}
	return sum, limit
}

func checkHistory(in memdb.Reader, s spaceUse) error {
	if sum, limit := historySpaceOf(in, s); sum.Bytes > limit.bytes {
		return spaceError("user "+s.user, sum, limit)
	}
	return nil
}

func isNearlyFull(sum usedSpace, limit spaceLimit) bool {
	return model.IsNearlyFull(sum.Bytes, limit.bytes)
}

// NearlyFullSpaces returns a message for each limit of space of a workspace that is nearly reached, with the user whose
// limit it is; an empty user: the limit is that of the whole workspace.
func (v View) NearlyFullSpaces(workspace string) iter.Seq2[string, string] {
	return func(yield func(user, message string) bool) {
		for row := range usedSpaces.Scan(v, "id", spaceOwnerOf(v, spaceUse{workspace: workspace})) {
			s := spaceUse{workspace: workspace, user: row.User, kind: row.Kind}
			sum, limit := spaceOf(v, s, row.User)
			if row.User != "" && row.Kind == spaceHistory {
				sum, limit = historySpaceOf(v, s)
			} else if row.User != limitedMember(v, s) {
				continue
			}

			if isNearlyFull(sum, limit) && !yield(row.User, fmt.Sprintf("%s has used %d%% of the %s metadata quota for %s. %s",
				cmp.Or(row.User, "the workspace"), 100*sum.Bytes/limit.bytes, words.Bytes(limit.bytes), limit.what, limit.advice)) {
				return
			}
		}
	}
}

// ExcessRuns returns ended runs that may be deleted before their retention is over, the oldest first: as many as are
// needed until the history of each owner, and of each user, takes only half of its space.
func (v View) ExcessRuns() iter.Seq[*model.Run] {
	return func(yield func(*model.Run) bool) {
		isLarge := func(sum *usedSpace) bool {
			return sum.Kind == spaceHistory && sum.Bytes > capacityOf(v).HistoryBytes/2/memberDivisor
		}

		if memdb.Count(usedSpaces.Scan(v.txn, "id"), isLarge) == 0 {
			return
		}

		freed := map[usedSpace]int64{} // bytes by sum
		for r := range v.FoldableRuns(v.At().Add(-minHistory)) {
			s := spaceUseOf(r)
			all, limit := spaceOf(v.txn, s, "")
			own, ownLimit := spaceOf(v.txn, s, s.user)
			if all.Bytes-freed[all] <= limit.bytes/2 && own.Bytes-freed[own] <= ownLimit.bytes/2 {
				continue
			}

			freed[all] += int64(s.bytes)
			freed[own] += int64(s.bytes)
			if !yield(r) {
				return
			}
		}
	}
}
