package state

import (
	"cmp"
	"iter"
	"slices"
	"strconv"

	"berth/model"
	"berth/state/memdb"
)

// A notification target is a chat, mailbox or webhook that the leader sends events to. Each has a queue, which is
// filled in event_notification.go.

// TopicTargets changes whenever a notification target or its queue does.
const TopicTargets Topic = "notification_targets"

var targets = &memdb.Table[model.NotificationTarget]{
	Name: TopicTargets,
	Indexes: []memdb.Index[model.NotificationTarget]{
		{Name: "id", Key: func(n *model.NotificationTarget) []byte { return memdb.Key(n.ID) }},
		{Name: "user", Key: func(n *model.NotificationTarget) []byte { return memdb.Key(n.User, n.ID) }},
		{Name: "admin", Key: func(n *model.NotificationTarget) []byte { return memdb.KeyIf(n.IsAdmin, n.ID) }},
	},
}

// targetSpace is how many bytes a target counts toward its owner's metadata quota (see fsm_quota.go). It allows 1 KiB
// for each item in a full queue.
const targetSpace = model.MaxQueuedNotifications * 1024

// AddTarget adds a notification target for the caller. The target receives only what the caller's credential can read,
// and expires with that credential. If the caller already has a target with the same URL, it's replaced but keeps its
// queue.
type AddTarget struct {
	ID string `cbor:"1,keyasint"`
	// Name defaults to the name of the destination's service.
	Name string `cbor:"2,keyasint,omitempty"`
	// On lists the kinds of notifications to send. It defaults to all that the caller is allowed to receive.
	On          []model.NotificationKind `cbor:"3,keyasint,omitempty"`
	Destination model.Destination        `cbor:"4,keyasint"`
}

func (c *AddTarget) apply(t *entryTx) error {
	if !t.env.isClusterAdmin() && !t.isMemberAnywhere() {
		return t.deniedError("adding a notification target requires workspace membership")
	}
	if err := checkNewID("notification target", c.ID, targets.Get(t, "id", c.ID)); err != nil {
		return err
	}

	// If the caller already has a target for this URL (the same fingerprint), update that one instead of adding
	// another.
	target := model.NotificationTarget{ID: c.ID, User: t.env.Principal, Workspace: t.env.Workspace, CreatedAt: t.at}
	var takenNames []string
	for existing := range targets.Scan(t, "user", target.User) {
		if existing.Workspace != target.Workspace {
			continue
		}
		if existing.Fingerprint == c.Destination.Fingerprint {
			target = *existing
		} else {
			takenNames = append(takenNames, existing.Name)
		}
	}

	target.Name = cmp.Or(c.Name, target.Name, freeName(c.Destination.Service, takenNames))
	target.Destination = c.Destination
	target.IsAdmin = t.env.isClusterAdmin()

	kinds, err := model.ChooseNotificationKinds(c.On, target.IsAdmin)
	if err != nil {
		return err
	}
	target.On = kinds

	// confine, called below, copies the restrictions of the caller's credential to the target, and adds a notice for
	// the caller about each one that it tightened. Only the expiry matters here, since nobody connects to a target. To
	// avoid a pointless notice about IP addresses, start with the caller's AllowedIPs, and clear them afterward.
	target.Restrictions = model.Restrictions{AllowedIPs: t.keys.callerRestrictions().AllowedIPs}
	if err := target.Validate(); err != nil {
		return err
	}
	if err := t.keys.confine("the notification target", &target.Restrictions); err != nil {
		return err
	}
	target.AllowedIPs = nil

	if slices.Contains(takenNames, target.Name) {
		return model.Errorf(model.CodeExists, "notification target %s already exists", target.Name).
			Advise("Choose a different name, or remove it first: `berth notify rm %s`", target.Name)
	}
	if len(takenNames) >= model.MaxTargets {
		return model.Errorf(model.CodeConflict, "notification target limit reached (%d)", len(takenNames)).
			Advise("To list your targets: `berth notify ls`")
	}

	t.putTarget(&target)
	t.result.Object = target.ID
	return nil
}

// isMemberAnywhere reports whether the caller can act as a member of at least one workspace.
func (t *entryTx) isMemberAnywhere() bool {
	usable := func(m *model.Member) bool { return t.isMemberOf(m.Workspace) }
	return memdb.Count(members.Scan(t, "user", t.env.Principal), usable) > 0
}

// freeName returns the first of name, name-2, name-3 and so on that isn't taken.
func freeName(name string, taken []string) string {
	free := name
	for i := 2; slices.Contains(taken, free); i++ {
		free = name + "-" + strconv.Itoa(i)
	}
	return free
}

func (t *entryTx) putTarget(target *model.NotificationTarget) {
	target.ModifyIndex = t.index
	targets.Put(t, target)
}

// MaySeeTarget reports whether a caller may see, test and remove a target. A credential that's limited to one workspace
// gives no access to the user's other targets.
func MaySeeTarget(by Caller, target *model.NotificationTarget) bool {
	if by.isClusterAdmin() {
		return true
	}
	inScope := by.Workspace == "" || by.Workspace == target.Workspace
	return by.Role.IsMember() && target.User == by.Principal && inScope
}

// requireTarget returns the target with the given ID, or an error if the caller can't see it. It also sets the target
// as the Object in the command's result.
func (t *entryTx) requireTarget(id string) (*model.NotificationTarget, error) {
	target := targets.Get(t, "id", id)
	if target == nil || !MaySeeTarget(t.env.Caller, target) {
		return nil, model.Errorf(model.CodeNotFound, "notification target %.40q not found", id).
			Advise("To list your targets: `berth notify ls`")
	}
	t.result.Object = target.ID
	return target, nil
}

// RemoveTarget deletes a notification target and its queue.
type RemoveTarget struct {
	ID string `cbor:"1,keyasint"`
}

func (c *RemoveTarget) apply(t *entryTx) error {
	target, err := t.requireTarget(c.ID)
	if err != nil {
		return err
	}
	t.removeTarget(target)
	return nil
}

func (t *entryTx) removeTarget(target *model.NotificationTarget) {
	notificationQueue.DeleteAll(t, "id", target.ID)
	targets.Delete(t, target)
}

// removeTargets deletes the targets that match, and returns how many there were.
func (t *entryTx) removeTargets(matches func(*model.NotificationTarget) bool) (count int) {
	for target := range memdb.Filter(targets.Scan(t, "id"), matches) {
		t.removeTarget(target)
		count++
	}
	return count
}

// TestTarget asks the leader to send a test message to a target. RecordDelivery stores the result.
type TestTarget struct {
	ID string `cbor:"1,keyasint"`
}

func (c *TestTarget) apply(t *entryTx) error {
	old, err := t.requireTarget(c.ID)
	if err != nil {
		return err
	}

	if old.HasExpired(t.at) {
		return model.Errorf(model.CodeConflict,
			"notification target %s expired along with the credentials used to add it", old.Name).
			Advise("To add it again: `berth notify add`")
	}

	target := *old
	target.PendingTest = t.index // nonzero while a test is pending; the index identifies this request
	t.putTarget(&target)
	return nil
}

// restoreTargets carries the current targets and queues over into a restored state, so that no removed target comes
// back and no notification is sent twice. A snapshot from another cluster keeps its own targets.
func (t restorer) restoreTargets(present View) {
	if present.Cluster().ID != t.cluster().ID {
		return
	}

	t.removeTargets(func(*model.NotificationTarget) bool { return true })
	for target := range present.Targets() {
		w := t.workspace(target.Workspace)
		workspaceGone := w == nil || !w.DeletedAt.IsZero()
		if target.Workspace != "" && workspaceGone {
			continue
		}

		targets.Put(t, target)
		for q := range present.QueueOf(target.ID) {
			notificationQueue.Put(t, q)
		}
	}
}

// Targets returns all notification targets, oldest first.
func (v View) Targets() iter.Seq[*model.NotificationTarget] { return targets.Scan(v.txn, "id") }

// Target returns the notification target with the given ID, or nil if there is none.
func (v View) Target(id string) *model.NotificationTarget { return targets.Get(v.txn, "id", id) }
