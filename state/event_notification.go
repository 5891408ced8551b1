package state

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"berth/model"
	"berth/state/announce"
	"berth/state/memdb"
)

// A target is a chat, a mailbox or a webhook of a user (event_notification_target.go). The entry that causes an event queues it
// for the targets that want it. The leader sends the queue, and stores the result with RecordDelivery.

// QueuedNotification is an event that a target hasn't received yet. The queue has copies of the events, because the
// runs of other users push old events out of the table of events.
type QueuedNotification struct {
	Target string      `cbor:"1,keyasint"`
	Place  QueuePlace  `cbor:"2,keyasint"`
	Event  model.Event `cbor:"3,keyasint"` // without Message
}

// QueuePlace orders the notifications of a target. The zero value comes before all notifications.
type QueuePlace struct {
	Index  uint64 `cbor:"1,keyasint"` // of the log entry
	Number uint64 `cbor:"2,keyasint"` // of the event in the entry
}

func (p QueuePlace) isAfter(other QueuePlace) bool {
	return cmp.Or(cmp.Compare(p.Index, other.Index), cmp.Compare(p.Number, other.Number)) > 0
}

var notificationQueue = memdb.NewTable("notification_queue", func(q *QueuedNotification) []byte {
	return memdb.Key(q.Target, q.Place.Index, q.Place.Number)
})

// queueNotifications finds the notifications among the events of the entry, and queues them for the targets that want them.
func (t *entryTx) queueNotifications() {
	if t.replacement != nil {
		t.restorer.announceLostWork(t.replaced)
	} else if len(t.events) > 0 {
		announce.Annotate(announceState{t.view(), t.deletedRows}, t.events)
	}

	for i := range t.events {
		e := &t.events[i]
		if e.Notification == nil {
			continue
		}

		receivers := targets.Scan(t, "admin")
		if user := e.Notification.User; user != "" {
			receivers = targets.Scan(t, "user", user)
		} else if e.Notification.IsForMembers {
			receivers = targets.Scan(t, "id")
		}

		for n := range receivers {
			wanted := slices.ContainsFunc(e.Notification.Kinds, func(k model.NotificationKind) bool { return slices.Contains(n.On, k) })
			if wanted && t.view().MayReceive(n, e, t.at) {
				t.enqueue(*n, &QueuedNotification{Target: n.ID, Place: QueuePlace{t.index, uint64(i)}, Event: *e})
			}
		}
	}
}

func (t *entryTx) enqueue(n model.NotificationTarget, q *QueuedNotification) {
	q.Event.Message = ""
	notificationQueue.Put(t, q)
	if n.Queued < model.MaxQueuedNotifications {
		n.Queued++
	} else {
		notificationQueue.Delete(t, memdb.First(notificationQueue.Scan(t, "id", n.ID)))
		n.Dropped++
	}
	t.putTarget(&n)
}

// MayReceive reports whether a target may get the notification of an event at a time: the credential that added the
// target could read the event then, or the event is the user's own removal.
func (v View) MayReceive(n *model.NotificationTarget, e *model.Event, at time.Time) bool {
	by := Caller{Principal: n.User, Role: model.RoleMember, Workspace: n.Workspace}
	isReceiver := n.IsAdmin || e.Notification.User == n.User
	if e.Notification.IsForMembers {
		isReceiver = v.RoleOf(by, e.Workspace) != ""
	}
	if n.IsAdmin {
		by.Role = model.RoleClusterAdmin
	}
	// These events can end both the work and its owner's access to the workspace.
	isOwnLoss := (e.Type == eventRolledBack || e.Type == "member.removed") && e.Notification.User == n.User && (n.Workspace == "" || n.Workspace == e.Workspace)
	return !n.HasExpired(at) && isReceiver && (isOwnLoss || v.MayRead(by, e))
}

// RecordDelivery stores the result of an attempt to reach a target. Without Error, the notifications up to Through leave
// the queue. Until then they stay, so the next leader repeats a delivery whose result isn't stored.
type RecordDelivery struct {
	Target  string     `cbor:"1,keyasint"`
	Through QueuePlace `cbor:"2,keyasint,omitzero"`
	Dropped int        `cbor:"3,keyasint,omitempty"` // number of dropped notifications that the message has reported
	Test    uint64     `cbor:"4,keyasint,omitempty"` // PendingTest of the target, if the message was a test
	Error   string     `cbor:"5,keyasint,omitempty"`
	// IsDiscarded says that nothing was sent, because the user may not read the notifications any more.
	IsDiscarded bool `cbor:"6,keyasint,omitempty"`
}

func (c *RecordDelivery) apply(t *entryTx) error {
	old := targets.Get(t, "id", c.Target)
	if old == nil { // removed during the attempt
		return nil
	}

	n := *old
	if n.PendingTest == c.Test {
		n.PendingTest = 0
	}

	if c.Error != "" {
		n.LastError = c.Error
		n.FailingSince = cmp.Or(n.FailingSince, t.at)
		t.putTarget(&n)
		return nil
	}

	for q := range takeWhile(notificationQueue.Scan(t, "id", n.ID), func(q *QueuedNotification) bool { return !q.Place.isAfter(c.Through) }) {
		notificationQueue.Delete(t, q)
		n.Queued--
	}

	n.Dropped = max(0, n.Dropped-c.Dropped)
	if !c.IsDiscarded {
		n.DeliveredAt = t.at
		n.LastError = ""
		n.FailingSince = time.Time{}
	}

	t.putTarget(&n)
	return nil
}

// QueueOf returns the notifications that a target hasn't received yet, the oldest first.
func (v View) QueueOf(target string) iter.Seq[*QueuedNotification] {
	return notificationQueue.Scan(v.txn, "id", target)
}
