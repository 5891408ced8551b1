package notify

import (
	"fmt"
	"strings"
	"time"

	"berth/cluster/notify/send"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// This file builds the messages that are sent to a target, which is a user's chat, mailbox or webhook. The replicated
// state keeps a queue of notifications for each target, and counts the ones dropped because the queue was full. A
// message to a webhook holds exactly one notification, while a message to any other target can combine several.

// payload is the body of a webhook request.
type payload struct {
	Type      string    `json:"type"` // the event's type
	Timestamp time.Time `json:"timestamp"`
	Data      details   `json:"data"`
}

// details describes a notification and the event that caused it.
type details struct {
	model.Notification
	Cluster   string `json:"cluster"`
	Event     string `json:"event,omitempty"`
	Workspace string `json:"workspace,omitempty"`
	Instance  string `json:"instance,omitempty"`
	Run       string `json:"run,omitempty"`
	Node      string `json:"node,omitempty"`
	Reason    string `json:"reason,omitempty"`

	WorkspaceName string `json:"workspace_name,omitempty"` // the workspace's slug
	InstanceName  string `json:"instance_name,omitempty"`
	NodeName      string `json:"node_name,omitempty"`
}

func detailsOf(view state.View, e *model.Event) details {
	d := details{
		Notification: *e.Notification,
		Cluster:      view.Cluster().Name,
		Event:        e.ID,
		Workspace:    e.Workspace,
		Instance:     e.Instance,
		InstanceName: e.InstanceName,
		Run:          e.Run,
		Node:         e.Node,
		Reason:       e.Reason,
	}

	if w := view.Workspace(e.Workspace); w != nil {
		d.WorkspaceName = w.Slug
	}
	if n := view.Node(e.Node); n != nil {
		d.NodeName = n.Name
	}
	return d
}

// maxMessage limits the text of a message that combines several notifications, in bytes. Chats reject longer messages.
const maxMessage = 3000

// nextMessage returns the next message for a target, and the Raft command that records its delivery. A test message
// that the user has requested comes first, then the count of dropped notifications (if canReportDrops is set), and then
// the queue. If there's nothing to send, the message is empty and the command has IsDiscarded set.
func nextMessage(
	view state.View, t *model.NotificationTarget, canReportDrops bool, now time.Time,
) (send.Message, *state.RecordDelivery) {
	record := &state.RecordDelivery{Target: t.ID}
	if t.PendingTest != 0 {
		record.Test = t.PendingTest
		text := "Notifications for " + t.User + " will be sent here."
		return targetMessage(view, t, now, "test", t.PendingTest, "test notification", text), record
	}

	// Take as many notifications as fit in one message, skipping those that the user is no longer allowed to see.
	// record.Through is the last queue position that this delivery removes.
	var events []*model.Event
	size := 0
	for queued := range view.QueueOf(t.ID) {
		if !view.MayReceive(t, &queued.Event, now) {
			record.Through = queued.Place
			continue
		}
		// Drops are only reported ahead of a notification that the user will get, since the report says more follow.
		if t.Dropped > 0 && canReportDrops {
			return droppedMessage(view, t, queued, now), &state.RecordDelivery{Target: t.ID, Dropped: t.Dropped}
		}

		size += len(paragraphOf(&queued.Event))
		full := len(events) > 0 && (t.Service == send.Webhook || size > maxMessage)
		if full {
			break
		}
		events = append(events, &queued.Event)
		record.Through = queued.Place
	}

	if len(events) == 0 {
		record.IsDiscarded = true
		record.Dropped = t.Dropped
		return send.Message{}, record
	}
	return combinedMessage(view, t, events), record
}

// combinedMessage returns a single message for one or more events.
func combinedMessage(view state.View, t *model.NotificationTarget, events []*model.Event) send.Message {
	m := messageOf(view, events[0])
	if t.Service != send.Webhook {
		// The ID must be unique, because mail clients hide a message whose ID they've already seen.
		m.ID += fmt.Sprintf("_%d_%s", len(events), t.ID)
	}

	if len(events) > 1 {
		m.Title = fmt.Sprintf("%s (+%d more)", m.Title, len(events)-1)
		m.Text = ""
		for _, e := range events {
			m.Text += paragraphOf(e)
		}
		m.Text = strings.TrimSpace(m.Text)
	}
	return m
}

// droppedMessage returns a message that says how many notifications were dropped because the queue was full. oldest is
// the oldest notification that's left.
func droppedMessage(
	view state.View, t *model.NotificationTarget, oldest *state.QueuedNotification, now time.Time,
) send.Message {
	title := words.Count(int64(t.Dropped), "notification") + " dropped"
	text := fmt.Sprintf("The queue for this target exceeded %d notifications, so those from before %s were dropped. Newer ones will follow.",
		model.MaxQueuedNotifications, words.Time(oldest.Event.At))

	m := targetMessage(view, t, now, "dropped", oldest.Place.Index, title, text)
	m.ID += fmt.Sprintf("_%d", oldest.Place.Number)
	return m
}

// targetMessage returns a message about the target itself, rather than about an event. kind is "test" or "dropped",
// and index makes the message's ID unique.
func targetMessage(
	view state.View, t *model.NotificationTarget, now time.Time, kind string, index uint64, title, text string,
) send.Message {
	m := messageOf(view, &model.Event{
		Type:         "notification." + kind,
		At:           now.UTC(),
		Notification: &model.Notification{Kinds: []model.NotificationKind{}, User: t.User, Title: title, Text: text},
	})
	m.ID = fmt.Sprintf("%s_%s_%d", kind, t.ID, index)
	return m
}

// messageOf returns the message for a single event.
func messageOf(view state.View, e *model.Event) send.Message {
	cluster := view.Cluster()
	return send.Message{
		// The ID mustn't contain dots, because they separate the parts of the string that's signed for a webhook.
		ID:      "event_" + cluster.ID + "_" + strings.ReplaceAll(e.ID, ".", "_"),
		Title:   cluster.Name + ": " + e.Notification.Title,
		Text:    words.Time(e.At) + ": " + e.Notification.Text,
		Payload: payload{e.Type, e.At, detailsOf(view, e)},
	}
}

// paragraphOf formats a notification for a message that combines several.
func paragraphOf(e *model.Event) string {
	return words.Time(e.At) + ": " + e.Notification.Title + ": " + e.Notification.Text + "\n"
}
