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

// Notifications go to targets, such as a user's chat, mailbox or webhook (event_notification_target.go). The log entry
// that causes an event also queues it for every target that subscribes to it. The leader sends what's queued, and
// stores the result with RecordDelivery.

// QueuedNotification is an event that a target hasn't received yet. It holds a copy of the event, because the events
// table has a fixed size, and newer events could push the original out before it's sent.
type QueuedNotification struct {
	Target string      `cbor:"1,keyasint"`
	Place  QueuePlace  `cbor:"2,keyasint"`
	Event  model.Event `cbor:"3,keyasint"` // stored without its Message
}

// QueuePlace is a position in a target's queue. The zero value comes before all notifications.
type QueuePlace struct {
	Index  uint64 `cbor:"1,keyasint"` // the log entry's index
	Number uint64 `cbor:"2,keyasint"` // the event's position within the entry
}

func (p QueuePlace) isAfter(other QueuePlace) bool {
	if p.Index != other.Index {
		return p.Index > other.Index
	}
	return p.Number > other.Number
}

var notificationQueue = memdb.NewTable("notification_queue", func(q *QueuedNotification) []byte {
	return memdb.Key(q.Target, q.Place.Index, q.Place.Number)
})

// queueNotifications decides which of the entry's events are worth a notification, and queues those for the targets
// that subscribe to them.
func (t *entryTx) queueNotifications() {
	// Set Event.Notification on the events that deserve one. After a restore from a snapshot, only the owners of lost
	// work are notified.
	restored := t.replacement != nil
	if restored {
		t.restorer.announceLostWork(t.replaced)
	} else if len(t.events) > 0 {
		t.annotate(announceState{t.view(), t.deletedRows}, t.events)
	}

	for i := range t.events {
		e := &t.events[i]
		if e.Notification == nil {
			continue
		}

		// A notification is for the cluster admins, for one user, or for a workspace's members. In the last case all
		// targets are candidates, and MayReceive checks the membership.
		var candidates iter.Seq[*model.NotificationTarget]
		switch {
		case e.Notification.User != "":
			candidates = targets.Scan(t, "user", e.Notification.User)
		case e.Notification.IsForMembers:
			candidates = targets.Scan(t, "id")
		default:
			candidates = targets.Scan(t, "admin")
		}

		place := QueuePlace{t.index, uint64(i)}
		for target := range candidates {
			subscribed := slices.ContainsFunc(e.Notification.Kinds, func(k model.NotificationKind) bool {
				return slices.Contains(target.On, k)
			})
			if subscribed && t.view().MayReceive(target, e, t.at) {
				t.enqueue(*target, &QueuedNotification{Target: target.ID, Place: place, Event: *e})
			}
		}
	}
}

// annotate attaches a notification to each of the events that deserves one.
func (t *entryTx) annotate(s announceState, events []model.Event) {
	keyOf := announce.ByTopic
	if !t.env.IgnoresProse {
		keyOf = announce.ByWording
	}
	announce.Annotate(s, events, keyOf)
}

// enqueue adds a notification to a target's queue. If the queue is full, it drops the oldest one and counts the loss.
func (t *entryTx) enqueue(target model.NotificationTarget, q *QueuedNotification) {
	q.Event.Message = ""
	notificationQueue.Put(t, q)

	if target.Queued < model.MaxQueuedNotifications {
		target.Queued++
	} else {
		oldest := memdb.First(notificationQueue.Scan(t, "id", target.ID))
		notificationQueue.Delete(t, oldest)
		target.Dropped++
	}
	t.putTarget(&target)
}

// MayReceive reports whether a target may be notified of an event at the given time. The notification must be meant for
// the target's user, and the credential that added the target must still be able to read the event.
func (v View) MayReceive(target *model.NotificationTarget, e *model.Event, at time.Time) bool {
	by := Caller{Principal: target.User, Role: model.RoleMember, Workspace: target.Workspace}
	aboutUser := e.Notification.User == target.User

	var addressed bool
	if e.Notification.IsForMembers {
		addressed = v.RoleOf(by, e.Workspace) != "" // checked as a plain member, even for an admin's target
	} else {
		addressed = target.IsAdmin || aboutUser
	}
	if !addressed || target.HasExpired(at) {
		return false
	}

	// As an exception, users hear about their own removal from a workspace, although they can no longer read the event.
	removesAccess := e.Type == eventRolledBack || e.Type == "member.removed"
	inScope := target.Workspace == "" || target.Workspace == e.Workspace
	if removesAccess && inScope && aboutUser {
		return true
	}

	if target.IsAdmin {
		by.Role = model.RoleClusterAdmin
	}
	return v.MayRead(by, e)
}

// RecordDelivery stores the result of an attempt to send a message to a target. If Error is empty, the notifications up
// to and including Through are removed from the queue. Nothing is removed earlier, so a new leader repeats any delivery
// whose result wasn't stored.
type RecordDelivery struct {
	Target  string     `cbor:"1,keyasint"`
	Through QueuePlace `cbor:"2,keyasint,omitzero"`
	// Dropped is the number of dropped notifications that the message told the user about.
	Dropped int `cbor:"3,keyasint,omitempty"`
	// Test is set if the message was a test. It's the NotificationTarget.PendingTest value that requested the test.
	Test  uint64 `cbor:"4,keyasint,omitempty"`
	Error string `cbor:"5,keyasint,omitempty"`
	// IsDiscarded means that nothing was sent, because the user is no longer allowed to read the notifications.
	IsDiscarded bool `cbor:"6,keyasint,omitempty"`
}

func (c *RecordDelivery) apply(t *entryTx) error {
	old := targets.Get(t, "id", c.Target)
	if old == nil {
		return nil // the target was removed during the attempt
	}

	target := *old
	if target.PendingTest == c.Test {
		target.PendingTest = 0 // the requested test has been sent
	}

	if c.Error != "" {
		target.LastError = c.Error
		target.FailingSince = cmp.Or(target.FailingSince, t.at)
		t.putTarget(&target)
		return nil
	}

	for q := range notificationQueue.Scan(t, "id", target.ID) {
		if q.Place.isAfter(c.Through) {
			break
		}
		notificationQueue.Delete(t, q)
		target.Queued--
	}

	target.Dropped = max(0, target.Dropped-c.Dropped)
	if !c.IsDiscarded {
		target.DeliveredAt = t.at
		target.LastError = ""
		target.FailingSince = time.Time{}
	}

	t.putTarget(&target)
	return nil
}

// QueueOf returns the notifications that a target hasn't received yet, oldest first.
func (v View) QueueOf(target string) iter.Seq[*QueuedNotification] {
	return notificationQueue.Scan(v.txn, "id", target)
}
