package state

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"berth/internal/words"
	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// Every server keeps the whole replicated state in memory, so users must not be able to grow it without bound. This
// file implements their metadata quotas. "Space" here is the estimated size of rows in memory, and has nothing to do
// with disks. updateSpace maintains the totals on every write, and checkSpace rejects a command that exceeds a quota.

// usedSpace is the total size of one owner's rows of one kind. An owner is one of:
//   - a workspace that a cluster admin created;
//   - all the workspaces that one ordinary user created, taken together;
//   - a user, for API keys that are valid in all workspaces and for requests made with them.
//
// Snapshots don't contain these totals, so a restore recomputes them.
type usedSpace struct {
	// Owner identifies the owner, as returned by spaceOwnerOf.
	Owner string
	// User is empty in the owner's overall total. Otherwise the total covers only this user's rows.
	User  string
	Kind  spaceKind
	Rows  int64
	Bytes int64
}

var usedSpaces = memdb.NewTable("spaces", func(s *usedSpace) []byte {
	return memdb.Key(s.Owner, s.User, string(s.Kind))
})

// spaceKind is a category of rows that share a quota.
type spaceKind string

const (
	spaceObjects  spaceKind = "objects"  // instances, volumes, image names, members, keys and secrets
	spaceProjects spaceKind = "projects" // projects, which are separate because they have no per-member quota
	spaceRuns     spaceKind = "runs"     // queued and active runs
	spaceHistory  spaceKind = "history"  // finished jobs and runs, job volumes and usage records
	spaceRequests spaceKind = "requests" // the stored results of requests with an Idempotency-Key

	// spaceWordedRequests has the same rows as spaceRequests, but counts the length of their prose. Only log entries
	// without Caller.IgnoresProse are checked against it.
	spaceWordedRequests spaceKind = "worded requests"
)

// spaceLimit is the quota for one kind of rows, with the wording for messages about it.
type spaceLimit struct {
	bytes        int64
	what, advice string
}

func spaceLimitOf(in memdb.Reader, kind spaceKind) spaceLimit {
	c := capacityOf(in)
	switch kind {
	case spaceObjects:
		return spaceLimit{c.ObjectBytes, "instances, volumes, images, members, API keys and secrets",
			"Delete some, or ask a cluster admin for the enterprise plan"}
	case spaceProjects:
		return spaceLimit{c.ProjectBytes, "projects", "Delete some, or ask a cluster admin for the enterprise plan"}
	case spaceRuns:
		return spaceLimit{c.RunBytes, "queued and active runs",
			"Wait for some runs to finish, or ask a cluster admin for the enterprise plan"}
	case spaceHistory:
		return spaceLimit{c.HistoryBytes, "finished jobs and runs",
			"Delete old jobs (their runs are removed within a day): berth job prune --older-than 30d"}
	case spaceRequests, spaceWordedRequests:
		return spaceLimit{c.RequestBytes, "requests with an Idempotency-Key in the last 24h",
			"Send fewer requests, or omit that header"}
	}
	return spaceLimit{}
}

// enterpriseFactor multiplies the quotas of a workspace on the enterprise plan.
const enterpriseFactor = 16

// memberDivisor limits a member who is neither owner nor admin to a quarter of the workspace's quota.
const memberDivisor = 4

// These are the estimated sizes of rows in bytes, including indexes and derived rows but not variable-length strings.
const (
	rowSpace     = 2 << 10
	outcomeSpace = 512
	networkSpace = 64 // one entry in a list of allowed IP networks
	// workspaceSpace is large because every workspace also adds to all workspace lists and to the metrics.
	workspaceSpace = 256 << 10
)

// spaceUse is the size of one row and the quota that it counts toward. An empty kind means that the row counts toward
// no quota, because the number of such rows is limited in some other way.
type spaceUse struct {
	workspace string // empty if the row belongs to the user alone
	user      string // empty if the row belongs to the whole workspace
	kind      spaceKind
	bytes     int
}

// checkSpace rejects a user's command if a row that it added or enlarged exceeds a quota. Rows that the cluster adds
// on its own, such as restarted runs, are never rejected.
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

// checkSpaceOf returns an error if any of the quotas that s counts toward is exceeded.
func checkSpaceOf(in memdb.Reader, s spaceUse) error {
	// Every run ends up in the history, so a run must fit that quota as well as its own.
	if s.kind == spaceHistory || s.kind == spaceRuns {
		if err := checkHistory(in, s); err != nil {
			return err
		}
	}
	if s.kind == spaceHistory {
		return nil // history is only enforced per user (see historySpaceOf)
	}

	// An ordinary member must stay within their own share, and everyone within the owner's overall quota.
	if user := limitedMember(in, s); user != "" {
		sum, limit := spaceOf(in, s, user)
		if sum.Bytes > limit.bytes {
			return spaceError("user "+user, sum, limit)
		}
	}

	sum, limit := spaceOf(in, s, "")
	if sum.Bytes > limit.bytes {
		return spaceError(ownerName(in, sum.Owner), sum, limit)
	}
	return nil
}

func spaceError(name string, sum usedSpace, limit spaceLimit) error {
	return model.Errorf(model.CodeConflict, "metadata quota (%s) exceeded: %s would have %d %s",
		words.Bytes(limit.bytes), name, sum.Rows, limit.what).Advise("%s", limit.advice)
}

// checkRequestSpace rejects a new request with an Idempotency-Key if the user has sent too many of them.
func (t *entryTx) checkRequestSpace() error {
	if t.env.IdempotencyKey == nil || !t.env.Role.IsMember() {
		return nil
	}

	kind := spaceRequests
	if !t.env.IgnoresProse {
		kind = spaceWordedRequests
	}
	return checkSpaceOf(t, spaceUse{workspace: t.env.Workspace, user: t.env.Principal, kind: kind})
}

// wordedSpaceOf returns what an outcome, which may be nil, adds to the totals of spaceWordedRequests.
func wordedSpaceOf(o *outcome) spaceUse {
	if o == nil || o.User == "" {
		return spaceUse{}
	}

	size := outcomeSpace + len(o.Result.Answer) + len(o.Result.Notice)
	if err := o.Result.Err; err != nil {
		size += len(err.Message) + len(err.Cause) + len(err.Advice) + len(err.Command)
		for _, field := range slices.Sorted(maps.Keys(err.Fields)) {
			size += len(field) + len(err.Fields[field])
		}
	}
	return spaceUse{o.Workspace, o.User, spaceWordedRequests, size}
}

// spaceUseOf estimates a row's size, and determines whose quota it counts toward.
func spaceUseOf(row any) spaceUse {
	switch r := row.(type) {
	case *model.Instance:
		size := rowSpace + r.TextSize() + networkSpace*len(r.SSHKeyRestrictions.AllowedIPs)
		if r.Array != "" {
			// The row of an array's task exists only as long as its run, so it counts toward the quota for runs.
			// That's also the only quota that's checked when a task is added.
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
		if r.Model != "" {
			// Each language model gets its own entries, and callers can make up any number of model names.
			return spaceUse{r.Workspace, r.User, spaceHistory, outcomeSpace}
		}
	case *outcome: // the stored result of a request, for retries
		if r.User != "" {
			return spaceUse{r.Workspace, r.User, spaceRequests, outcomeSpace + r.Result.space()}
		}
	}
	return spaceUse{}
}

// These start the names of owners that aren't workspaces. The names are stored in auditCount.Owner, so they aren't
// prose, and can't change.
const (
	userOwnerPrefix    = "user "
	creatorOwnerPrefix = "workspaces created by "
)

// spaceOwnerOf returns the usedSpace.Owner that a row counts toward.
func spaceOwnerOf(in memdb.Reader, s spaceUse) string {
	if s.workspace == "" {
		return userOwnerPrefix + s.user
	}
	if w := workspaces.Get(in, "id", s.workspace); w != nil && w.CreatedBy != "" {
		return creatorOwnerPrefix + w.CreatedBy
	}
	return s.workspace
}

// LimitOwner names the owner of a workspace's quotas, such as "workspace vision" or "workspaces created by anna". All
// workspaces that an ordinary user creates share their quotas, so that creating workspaces doesn't gain the user space.
func (v View) LimitOwner(workspaceID string) string {
	return ownerName(v.txn, spaceOwnerOf(v.txn, spaceUse{workspace: workspaceID}))
}

// ownerName turns a usedSpace.Owner into a name for messages.
func ownerName(in memdb.Reader, owner string) string {
	if w := workspaces.Get(in, "id", owner); w != nil {
		return "workspace " + w.Slug
	}
	if user, ok := strings.CutPrefix(owner, userOwnerPrefix); ok {
		return "user " + user
	}
	if user, ok := strings.CutPrefix(owner, creatorOwnerPrefix); ok {
		return "workspaces created by " + user
	}
	return owner
}

// updateSpace updates the totals after a write. before is nil for a new row, and after is nil for a deleted one. If the
// row has grown, or has moved from the history quota to another one, updateSpace returns its new usage for checkSpace.
// Otherwise it returns the zero value.
func updateSpace(txn *memdb.Txn, before, after any) (grown spaceUse) {
	from := spaceUseOf(before)
	to := spaceUseOf(after)
	if from == to {
		return spaceUse{}
	}

	addSpace(txn, from, -1)
	addSpace(txn, to, 1)

	leftHistory := from.kind == spaceHistory && to.kind != spaceHistory
	if to.bytes > from.bytes || leftHistory {
		return to
	}
	return spaceUse{}
}

// addSpace adds a row to the totals of its owner and its user, or subtracts it if sign is -1.
func addSpace(txn *memdb.Txn, s spaceUse, sign int64) {
	if s.kind == "" {
		return
	}

	owner := spaceOwnerOf(txn, s)
	addToSum(txn, usedSpace{Owner: owner, Kind: s.kind}, s, sign)

	// Within a workspace, each user also has a total. Outside one, the user is the owner.
	if s.workspace != "" && s.user != "" {
		addToSum(txn, usedSpace{Owner: owner, User: s.user, Kind: s.kind}, s, sign)
	}
}

// addToSum adds a row to one total, or subtracts it if sign is -1. The Owner, User and Kind of sum select the total.
func addToSum(txn *memdb.Txn, sum usedSpace, s spaceUse, sign int64) {
	if stored := usedSpaces.Get(txn, "id", sum.Owner, sum.User, string(sum.Kind)); stored != nil {
		sum = *stored
	}

	sum.Rows += sign
	sum.Bytes += sign * int64(s.bytes)
	if sum.Rows == 0 {
		usedSpaces.Delete(txn, &sum)
		return
	}
	usedSpaces.Put(txn, &sum)
}

// spaceOf returns the total and the quota for the owner and kind of s. If user isn't empty, it returns that user's
// total and share of the quota instead.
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

// limitedMember returns the row's user if they're limited to a share of the workspace's quota, and "" otherwise. The
// limit keeps one member from blocking everyone else's work. Owners and admins may use the whole quota.
func limitedMember(in memdb.Reader, s spaceUse) string {
	if m := members.Get(in, "id", s.workspace, s.user); m != nil && m.Role == model.RoleMember {
		return s.user
	}
	return ""
}

// historySpaceOf returns the history total and quota for the row's user. Each user has their own quota, so nobody is
// rejected because of someone else's history. But enough users together could still fill the servers' memory, so once
// their combined history exceeds the workspace's quota, each user is limited to an equal share of that quota.
func historySpaceOf(in memdb.Reader, s spaceUse) (sum usedSpace, limit spaceLimit) {
	s.kind = spaceHistory
	sum, limit = spaceOf(in, s, s.user)

	total, totalLimit := spaceOf(in, s, "")
	if total.Bytes > totalLimit.bytes {
		users := memdb.Count(usedSpaces.Scan(in, "id", total.Owner), func(u *usedSpace) bool {
			return u.Kind == spaceHistory && u.User != ""
		})
		// Divide by at least memberDivisor, so that an equal share is never more than a member's usual quota.
		limit.bytes = totalLimit.bytes / int64(max(users, memberDivisor))
	}
	return sum, limit
}

// checkHistory returns an error if the row's user has exceeded their history quota.
func checkHistory(in memdb.Reader, s spaceUse) error {
	if sum, limit := historySpaceOf(in, s); sum.Bytes > limit.bytes {
		return spaceError("user "+s.user, sum, limit)
	}
	return nil
}

func isNearlyFull(sum usedSpace, limit spaceLimit) bool {
	return model.IsNearlyFull(sum.Bytes, limit.bytes)
}

// NearlyFullSpaces yields a user and a message for each of a workspace's metadata quotas that's nearly used up. The
// user is empty for a quota that covers the whole workspace.
func (v View) NearlyFullSpaces(workspace string) iter.Seq2[string, string] {
	return func(yield func(user, message string) bool) {
		owner := spaceOwnerOf(v, spaceUse{workspace: workspace})
		for row := range usedSpaces.Scan(v, "id", owner) {
			if row.Kind == spaceWordedRequests {
				continue // it has the same rows as spaceRequests
			}

			s := spaceUse{workspace: workspace, user: row.User, kind: row.Kind}
			sum, limit := spaceOf(v, s, row.User)

			// Every user has a history quota. For the other kinds, only ordinary members have a quota of their own.
			if row.User != "" {
				if row.Kind == spaceHistory {
					sum, limit = historySpaceOf(v, s)
				} else if limitedMember(v, s) == "" {
					continue
				}
			}
			if !isNearlyFull(sum, limit) {
				continue
			}

			who := cmp.Or(row.User, "the workspace")
			percent := 100 * sum.Bytes / limit.bytes
			message := fmt.Sprintf("%s has used %d%% of the %s metadata quota for %s. %s",
				who, percent, words.Bytes(limit.bytes), limit.what, limit.advice)
			if !yield(row.User, message) {
				return
			}
		}
	}
}

// ExcessRuns returns the finished runs that may be deleted before their retention is over, oldest first. A full history
// would block new runs, so it returns enough to bring every owner and user down to half of their history quota.
func (v View) ExcessRuns() iter.Seq[*model.Run] {
	return func(yield func(*model.Run) bool) {
		// Don't scan the runs unless some total is above half of the smallest quota.
		isLarge := func(sum *usedSpace) bool {
			return sum.Kind == spaceHistory && sum.Bytes > capacityOf(v).HistoryBytes/2/memberDivisor
		}
		if memdb.Count(usedSpaces.Scan(v.txn, "id"), isLarge) == 0 {
			return
		}

		// FoldableRuns returns the finished runs that may be deleted. freed tracks how many bytes the runs yielded so
		// far will take off each total.
		freed := map[usedSpace]int64{}
		for r := range v.FoldableRuns(v.At().Add(-minHistory)) {
			s := spaceUseOf(r)
			ownerSum, ownerLimit := spaceOf(v.txn, s, "")
			userSum, userLimit := spaceOf(v.txn, s, s.user)
			ownerFits := ownerSum.Bytes-freed[ownerSum] <= ownerLimit.bytes/2
			userFits := userSum.Bytes-freed[userSum] <= userLimit.bytes/2
			if ownerFits && userFits {
				continue
			}

			freed[ownerSum] += int64(s.bytes)
			freed[userSum] += int64(s.bytes)
			if !yield(r) {
				return
			}
		}
	}
}
