// Package announce decides which events become notifications, who gets them, and what they say. Every server calls it
// at the end of each Raft log entry, so it must be deterministic.
//
// Two kinds of jobs have several parts, and their owner usually gets one notification for the whole job. A gang
// consists of ranks, which start and stop together. An array consists of tasks, which run independently.
package announce

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"

	"berth/internal/message"
	"berth/model"
)

// State is the cluster state after a log entry has been applied.
type State interface {
	Instance(id string) *model.Instance
	Run(id string) *model.Run
	Volume(id string) *model.Volume
	Node(id string) *model.Node
	Reservation(id string) *model.Reservation

	// FormerReservation returns a reservation as it was before the entry reassigned it to another holder.
	FormerReservation(id string) *model.Reservation

	// GangRanks returns all ranks of inst's gang, or just inst if it isn't part of a gang.
	GangRanks(inst *model.Instance) []*model.Instance

	// WorkspaceFlag returns the slug that a CLI command needs in order to find objects in the workspace, or "" if it
	// doesn't need one.
	WorkspaceFlag(id string) string

	// WithUniqueName rewrites the CLI commands that text suggests so that they use the instance's ID instead of its
	// name, if an instance from another repository has the same name.
	WithUniqueName(instance, text string) string

	// EventsSince returns the events that earlier entries stored at or after the given time.
	EventsSince(at time.Time) iter.Seq[*model.Event]
}

// Annotate sets Event.Notification in the events of one log entry. Duplicate notifications, such as those for the ranks
// of a gang, are sent only once. keyOf decides which ones are duplicates.
func Annotate(s State, events []model.Event, keyOf KeyFunc) {
	sent := map[Key]*model.Notification{}
	var sentEarlier map[Key]bool // loaded on first use

	for i := range events {
		e := &events[i]
		if !HasRule(e.Type) {
			continue
		}

		n := rules[e.Type](entry{s, events}, e)
		if n == nil {
			continue
		}

		// Make the suggested commands unambiguous, and keep the text within its size limit.
		n.Text = s.WithUniqueName(e.Instance, n.Text)
		if slug := s.WorkspaceFlag(e.Workspace); slug != "" {
			n.Title += " (workspace " + slug + ")"
			n.Text = message.InWorkspace(n.Text, slug)
		}
		if len(n.Text) > model.MaxNotificationText {
			n.Text = strings.ToValidUTF8(n.Text[:model.MaxNotificationText-len("…")], "") + "…"
		}

		// Skip a notification that a recent log entry has already sent.
		key := keyOf(e, n)
		if isRepetitive(s, e) {
			if sentEarlier == nil {
				sentEarlier = findSentSince(s, e.At.Add(-repeatInterval), keyOf)
			}
			if sentEarlier[key] {
				continue
			}
		}

		// Within the entry, only the first of several duplicates is sent. But if a later one reports a failure and the
		// first doesn't, the later one's content is used. In a gang, that happens when only a later rank was cut short.
		original := sent[key]
		if original == nil {
			sent[key] = n
			e.Notification = n
		} else if reportsFailure(n) && !reportsFailure(original) {
			*original = *n
		}
	}
}

func reportsFailure(n *model.Notification) bool { return slices.Contains(n.Kinds, model.NotifyFailed) }

// entry holds the events of a log entry and the state after it.
type entry struct {
	State
	events []model.Event
}

// A rule returns the notification for an event, or nil if nobody should be notified.
type rule func(in entry, e *model.Event) *model.Notification

// rules maps each event type that can cause a notification to its rule.
var rules = map[string]rule{
	"member.removed":        memberRemoved,
	"workspace.backup_late": backupsLate,

	"run.succeeded": ofInstance(runEnded),
	"run.failed":    ofInstance(runEnded),
	"run.lost":      ofInstance(runEnded),
	"run.stopped":   ofInstance(runEnded),
	"run.running":   ofInstance(runStarted),
	"run.ends_soon": ofInstance(runEndsSoon),
	"run.idle":      ofInstance(runIdle),
	"run.waiting":   runWaitsForBudget,

	"run.gpu_faulty":        ofInstance(withMessage("has a faulty GPU", model.NotifyProblem)),
	"run.volume_replaced":   ofInstance(volumeReplaced),
	"run.stop_requested":    ofInstance(runStopping),
	"run.pressure":          ofInstance(runUnderPressure),
	"run.started_over":      ofInstance(withMessage("started training over", model.NotifyProblem)),
	"instance.ends_soon":    ofInstance(withMessage("will be deleted", model.NotifyEndsSoon)),
	"instance.expires_soon": ofInstance(withMessage("will be deleted", model.NotifyEndsSoon)),
	"instance.deleted":      ofInstance(instanceDeleted),
	"instance.in_the_way":   ofInstance(withMessage("is blocking a queued run", model.NotifyInTheWay)),
	"instance.never_starts": ofInstance(withMessage("can't start", model.NotifyFailed, model.NotifyEnded)),
	"instance.outage":       ofInstance(withMessage("is refusing requests", model.NotifyProblem)),
	"instance.rolled_back": ofInstance(
		withMessage("was lost in a cluster restore", model.NotifyFailed, model.NotifyEnded),
	),
	"array.ended":       ofInstance(arrayEnded),
	"volume.purge_soon": ofVolume("will be deleted", model.NotifyEndsSoon),
	"volume.returned":   ofVolume("is back", model.NotifyProblem),
	"volume.lost":       ofVolume("was lost", model.NotifyProblem),

	"instance.inputs_stale":    ofInstance(withMessage("has stale inputs", model.NotifyProblem)),
	"instance.image_withdrawn": ofInstance(withMessage("needs a different image", model.NotifyProblem)),
	"instance.owner_removed":   ownerRemoved,

	"instance.transferred": ofInstance(withMessage("was transferred to you", model.NotifyTransferred)),
	"volume.transferred":   ofVolume("was transferred to you", model.NotifyTransferred),

	"reservation.created":    ofReservation("was created for you"),
	"reservation.changed":    ofReservation("was updated"),
	"reservation.started":    ofReservation("started"),
	"reservation.moved":      ofReservation("moved to different GPUs"),
	"reservation.incomplete": ofReservation("is short on GPUs"),
	"reservation.withdrawn":  ofReservation("was reassigned"),
	"reservation.deleted":    ofReservation("was deleted"),

	"node.unreachable":      ofNode("is unreachable", model.NotifyNodes),
	"node.reachable":        ofNode("is reachable again", model.NotifyNodes),
	"node.not_ready":        nodeNotReady,
	"node.ready":            ofNode("is ready", model.NotifyNodes, model.NotifyDisks),
	"node.disk_low":         ofNode("is low on disk space", model.NotifyDisks),
	"node.disk_freed":       ofNode("is no longer low on disk space", model.NotifyDisks),
	"node.rebooting":        ofNode("is rebooting to repair a GPU", model.NotifyNodes),
	"node.rebooted":         ofNode("rebooted", model.NotifyNodes),
	"node.role_changed":     ofNode("changed roles", model.NotifyNodes),
	"node.joined":           ofNode("joined the cluster", model.NotifyNodes),
	"node.hardware_waiting": ofNode("has new hardware", model.NotifyNodes, model.NotifyGPUs),
	"node.faster_interface": ofNode("has a faster network interface available for gangs", model.NotifyNodes),
	"node.cordoned":         nodeCordoned,
	"device.unhealthy":      ofNode("has a faulty GPU", model.NotifyGPUs),
	"device.healthy":        ofNode("has a GPU that recovered", model.NotifyGPUs),
	"device.notice":         ofNode("has a GPU that needs attention", model.NotifyGPUs),
	"device.drained":        ofNode("has a drained GPU", model.NotifyGPUs),
	"device.enabled":        ofNode("has a GPU back in service", model.NotifyGPUs),
	"device.repaired":       ofNode("has a repaired GPU", model.NotifyGPUs),
	"device.repair_failed":  ofNode("failed to repair a GPU", model.NotifyGPUs),
	"device.missing":        ofNode("is missing a GPU", model.NotifyGPUs),
	"device.stuck":          ofNode("can't release a GPU", model.NotifyGPUs),
	"device.conflict":       ofNode("reports a GPU that belongs to another node", model.NotifyGPUs),
}

// HasRule reports whether events of the given type can cause a notification.
func HasRule(eventType string) bool { return rules[eventType] != nil }

// repeatInterval is the minimum time between identical notifications that many runs can trigger in a row (see
// isRepetitive). Earlier notifications are looked up in the stored events, so a notification can repeat sooner if its
// event has been deleted.
const repeatInterval = 6 * time.Hour

// isRepetitive reports whether repeatInterval applies to e. It applies to events about waiting runs and array tasks,
// to training that starts over, which it does in each rank of a gang and at each restart, and to a service that stops
// answering, which some do during each long request.
func isRepetitive(s State, e *model.Event) bool {
	inst := s.Instance(e.Instance)
	arrayTask := inst != nil && inst.Array != ""
	return e.Type == "run.waiting" || e.Type == "run.started_over" || e.Reason == model.ReasonUnresponsive || arrayTask
}

// Key identifies a notification. Two notifications with the same key are duplicates.
type Key struct{ user, workspace, subject, topic, detail string }

// KeyFunc returns the key of an event's notification.
type KeyFunc func(*model.Event, *model.Notification) Key

// ByTopic is a KeyFunc that tells notifications apart by their recipient, their object and the event's codes.
func ByTopic(e *model.Event, n *model.Notification) Key {
	key := Key{user: n.User, workspace: e.Workspace, subject: e.Object, topic: e.Type, detail: e.Reason}

	// The ranks of a gang and the tasks of an array are announced as one job.
	if e.Object == e.Run || e.Object == e.Instance {
		key.subject = cmp.Or(e.Job, e.Instance)
	}

	switch e.Type {
	case "run.succeeded", "run.failed", "run.lost", "run.stopped": // each rank can end in its own way
		key.topic = "run.ended"
		key.detail = ""
	case "run.stop_requested":
		key.topic = "run.ends_soon"
	case "run.waiting": // one notification covers all of the user's runs
		key.subject = ""
		key.detail = ""
	}
	return key
}

// ByWording is a KeyFunc that compares what notifications say. It's the rule for log entries of cluster version 1.
func ByWording(e *model.Event, n *model.Notification) Key {
	if n.User == "" {
		// A notification without a user is for cluster admins. Its title may name only a node, so the text is needed
		// to tell that node's GPUs apart.
		return Key{topic: n.Title, detail: n.Text}
	}
	return Key{user: n.User, workspace: e.Workspace, topic: n.Title}
}

// findSentSince returns the keys of the notifications that earlier entries sent at or after the given time.
func findSentSince(s State, at time.Time, keyOf KeyFunc) map[Key]bool {
	sent := map[Key]bool{}
	for e := range s.EventsSince(at) {
		if e.Notification != nil {
			sent[keyOf(e, e.Notification)] = true
		}
	}
	return sent
}

// An instanceRule returns a partial notification for an event about an instance, or nil. ofInstance fills in the user
// and prefixes the title with a subject such as "job train".
type instanceRule func(in entry, e *model.Event, inst *model.Instance) *model.Notification

// ofInstance returns a rule that notifies an instance's owner, with the content that describe returns. For an array
// task, the rule calls describeTask instead of describe.
func ofInstance(describe instanceRule) rule {
	return func(in entry, e *model.Event) *model.Notification {
		inst := in.Instance(e.Instance)
		if inst == nil || inst.Owner == "" {
			return nil
		}
		if e.Run != "" && in.Run(e.Run) == nil {
			return nil
		}

		var n *model.Notification
		if inst.Array == "" {
			n = describe(in, e, inst)
		} else {
			n = describeTask(in, e, inst)
		}
		if n == nil {
			return nil
		}

		n.User = inst.Owner
		n.Title = subjectOf(inst) + " " + n.Title
		n.IsOfJob = inst.Kind == model.KindJob
		return n
	}
}

// subjectOf returns how a title refers to inst, or to the gang or array that it belongs to.
func subjectOf(inst *model.Instance) string {
	switch {
	case inst.Array != "" || inst.JobArray != nil:
		return "array " + inst.JobName()
	case inst.Size > 0:
		return "gang " + inst.JobName()
	case inst.Kind == model.KindJob:
		return "job " + inst.Name
	case inst.Spec.IsService():
		return "service " + inst.Name
	}
	return "instance " + inst.Name
}

// withMessage returns a rule that uses the event's message as the text. Notifications leave the cluster, so the message
// must not contain a run's command, environment variables or output.
func withMessage(title string, kinds ...model.NotificationKind) instanceRule {
	return func(_ entry, e *model.Event, _ *model.Instance) *model.Notification {
		return &model.Notification{Kinds: kinds, Title: title, Text: e.Message}
	}
}

// volumeReplaced tells the owner that a job or service has left its volume behind on another node.
func volumeReplaced(in entry, e *model.Event, inst *model.Instance) *model.Notification {
	title := "has a new volume"
	if inst.Spec.IsService() {
		title = "moved to another node"
	}
	return withMessage(title, model.NotifyProblem)(in, e, inst)
}

// instanceDeleted tells the owner that someone else, or the cluster, deleted an instance. The deletion counts as a
// failure if it cut work short.
func instanceDeleted(in entry, e *model.Event, inst *model.Instance) *model.Notification {
	if e.Principal == inst.Owner || inst.IsPart() {
		return nil
	}
	if e.Reason == model.ReasonExpired {
		return nil // a single warning has already covered all the expiring jobs
	}

	run := in.Run(inst.Run)
	runWasActive := run != nil && (!run.Phase.IsTerminal() || in.hasEvent("run.stopped", run.ID))
	runCutShort := runWasActive && !isStoppedByOwner(inst, run.StopReason, run.StoppedBy)

	array := inst.JobArray
	arrayCutShort := array != nil && !array.HasEnded() && !isStoppedByOwner(inst, array.StopReason, array.StoppedBy)

	kinds := endKinds("", runCutShort || arrayCutShort)
	return withMessage("was deleted", kinds...)(in, e, inst)
}

// memberRemoved tells a user who was removed from a workspace that their work was stopped. They can no longer read the
// workspace's events, so they wouldn't find out otherwise.
func memberRemoved(in entry, e *model.Event) *model.Notification {
	// isStop reports whether another event in this entry concerns the removed user's work in the workspace.
	isStop := func(other model.Event) bool {
		owner := strings.TrimPrefix(other.Owner, model.FormerUserPrefix)
		aboutWork := other.Run != "" || other.Type == "array.ended"
		return other.Workspace == e.Workspace && owner == e.Object && aboutWork
	}

	removedThemselves := e.Principal == e.Object // e.Object is the removed user
	if removedThemselves || !slices.ContainsFunc(in.events, isStop) {
		return nil
	}

	return &model.Notification{
		Kinds: []model.NotificationKind{model.NotifyFailed, model.NotifyEnded},
		User:  e.Object,
		Title: "your jobs and instances were stopped",
		Text:  e.Message + ". The workspace's admins can still get the files.",
	}
}

// ownerRemoved tells a workspace's members that a shared service was stopped because its owner was removed. They
// include its callers, and the admins who can transfer it.
func ownerRemoved(_ entry, e *model.Event) *model.Notification {
	return &model.Notification{
		Kinds:        []model.NotificationKind{model.NotifyProblem},
		IsForMembers: true,
		Title:        "shared service " + e.InstanceName + " was stopped",
		Text:         e.Message,
	}
}

func backupsLate(_ entry, e *model.Event) *model.Notification {
	return &model.Notification{
		Kinds: []model.NotificationKind{model.NotifyProblem},
		User:  e.Owner,
		Title: "your backups are overdue",
		Text:  e.Message + ". Copy anything you can't afford to lose. Details: berth status",
	}
}

// ofVolume returns a rule that notifies a volume's owner, unless the volume belongs to an array.
func ofVolume(title string, kinds ...model.NotificationKind) rule {
	return func(in entry, e *model.Event) *model.Notification {
		v := in.Volume(e.Object)
		if v == nil || v.Owner == "" || v.Array != "" {
			return nil
		}

		return &model.Notification{
			Kinds: kinds,
			User:  v.Owner,
			Title: "volume " + v.Name + " " + title,
			Text:  e.Message,
		}
	}
}

// ofReservation returns a rule that notifies the user who holds a reservation, or all members if a workspace holds it.
func ofReservation(title string) rule {
	return func(in entry, e *model.Event) *model.Notification {
		r := in.Reservation(e.Object)
		if e.Type == "reservation.withdrawn" {
			r = in.FormerReservation(e.Object)
		}
		if r == nil {
			return nil
		}

		return &model.Notification{
			Kinds:        []model.NotificationKind{model.NotifyReservation},
			User:         r.User,
			IsForMembers: r.User == "",
			Title:        "reservation " + r.Name + " " + title,
			Text:         e.Message,
		}
	}
}

// ofNode returns a rule that notifies the cluster admins.
func ofNode(title string, kinds ...model.NotificationKind) rule {
	return func(in entry, e *model.Event) *model.Notification {
		node := in.Node(e.Node)
		if node == nil {
			return nil
		}

		details := "Details: berth admin node get " + node.Name
		if e.Message != "" {
			details = e.Message + ". " + details
		}
		return &model.Notification{Kinds: kinds, Title: "node " + node.Name + " " + title, Text: details}
	}
}

func nodeNotReady(in entry, e *model.Event) *model.Notification {
	if e.Reason == model.ReasonDiskFull {
		return ofNode("is out of disk space", model.NotifyDisks, model.NotifyNodes)(in, e)
	}
	return ofNode("isn't ready", model.NotifyNodes)(in, e)
}

// nodeCordoned notifies the cluster admins when the cluster has cordoned a node on its own.
func nodeCordoned(in entry, e *model.Event) *model.Notification {
	cordonedByOperator := e.Reason == ""
	if cordonedByOperator {
		return nil
	}
	return ofNode("was cordoned", model.NotifyNodes)(in, e)
}

// hasEvent reports whether the entry contains an event of the given type for run.
func (in entry) hasEvent(eventType, run string) bool {
	return slices.ContainsFunc(in.events, func(e model.Event) bool { return e.Type == eventType && e.Run == run })
}
