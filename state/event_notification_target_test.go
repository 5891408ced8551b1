package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

// buildAddTarget is the verb: notify ID [url=TEXT] [name=NAME] [kind=KIND]…
func buildAddTarget(l *line) Command {
	url := l.get("url", l.word(0))
	c := &AddTarget{ID: l.word(0), Name: l.get("name", ""),
		Destination: model.Destination{Service: "slack", Fingerprint: url, URL: model.SealedSecret{KeyID: "k", Ciphertext: []byte(url)}}}
	for _, kind := range l.all("kind") {
		c.On = append(c.On, model.NotificationKind(kind))
	}
	return c
}

func showTargets(v View) (out string) {
	for n := range v.Targets() {
		out += fmt.Sprintf("%s %q of %s in %q: %d queued\n", n.ID, n.Name, n.User, n.Workspace, n.Queued)
	}
	return out + "no more\n"
}

func TestLimitsOfTargets(t *testing.T) {
	tier.Invariant(t)
	w := newWorld(t)
	run := func(format string, args ...any) string { return w.command(parseLine(t, fmt.Sprintf(format, args...))) }
	w.play("init\nmember w0 mary\nnotify first by=mary")
	for i := 2; i <= model.MaxTargets+1; i++ {
		expectEqual(t, fmt.Sprint("target ", i, " is added"), strings.Contains(run("notify t%d by=mary", i), "] ok"), i <= model.MaxTargets)
		if i == model.MaxTargets {
			expectEqual(t, "a replacement at the limit", strings.Contains(run("notify again url=first by=mary"), "] ok first"), true)
		}
	}
	w.play("RemoveTarget ID=first by=mary\nnotify only name=only kind=ended by=mary")
	for i := range model.MaxQueuedNotifications + 1 {
		expectEqual(t, "dropped", w.store.View().Target("only").Dropped, 0)
		run("create i%d by=mary unstarted", i)
		run("delete i%d", i)
	}
	target, queue := w.store.View().Target("only"), slices.Collect(w.store.View().QueueOf("only"))
	expectEqual(t, "queued, rows, dropped", [3]int{target.Queued, len(queue), target.Dropped},
		[3]int{model.MaxQueuedNotifications, model.MaxQueuedNotifications, 1})
	expectEqual(t, "the oldest", queue[0].Event.Notification.Title, "instance i1 was deleted")
}
