package notify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"berth/cluster/notify/send"
	"berth/model"
	"berth/state"
	"berth/state/statetest"
	"berth/test/support/tier"
)

// lab is a state with the member anna, a notifier, and targets that record their messages. The URL of a target is its id.
type lab struct {
	*testing.T
	mu       sync.Mutex
	store    *statetest.Store
	notifier *Notifier
	answers  map[string]func(context.Context) error // by target; missing: the target accepts
	received map[string][]send.Message
	attempts int
	created  int
}

var anna = state.Caller{Principal: "anna", Role: model.RoleMember}

func newLab(t *testing.T) *lab {
	l := &lab{T: t, store: statetest.New(), answers: map[string]func(context.Context) error{}, received: map[string][]send.Message{}}
	l.apply(&state.InitCluster{ID: "c1", Name: "lab", Workspace: "w0"}, state.Caller{Role: model.RoleSystem})
	l.apply(&state.SetMember{Workspace: "w0", User: "anna", Role: model.RoleMember, New: true}, statetest.Admin("root"))
	return l
}

func (l *lab) View() state.View { return l.store.View() }

func (l *lab) Propose(_ context.Context, cmd state.Command, by state.Caller) (state.Result, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.store.Propose(cmd, by, time.Now())
}

func (l *lab) Open(s model.SealedSecret) (model.Secret, error) {
	return model.NewSecret(string(s.Ciphertext)), nil
}

func (l *lab) apply(cmd state.Command, by state.Caller) {
	l.Helper()
	if _, err := l.Propose(l.Context(), cmd, by); err != nil {
		l.Fatal(err)
	}
	synctest.Wait()
}

func (l *lab) send(ctx context.Context, url, _ model.Secret, m send.Message) error {
	l.mu.Lock()
	l.attempts++
	answer := l.answers[url.Reveal()]
	l.mu.Unlock()
	if answer != nil {
		if err := answer(ctx); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.received[url.Reveal()] = append(l.received[url.Reveal()], m)
	return nil
}

func (l *lab) messagesOf(target string) []send.Message {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.received[target])
}

func (l *lab) answer(target string, answer func(context.Context) error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answers[target] = answer
}

func refuse(context.Context) error { return errors.New("status 503") }

func hang(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }

// lead starts a new notifier, and returns the function that ends its term.
func (l *lab) lead() (end func()) {
	l.notifier = &Notifier{Send: l.send, Log: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(l.Context())
	go l.notifier.Run(ctx, l)
	synctest.Wait()
	return func() { cancel(); synctest.Wait() }
}

func (l *lab) addTarget(id, service string, by state.Caller) {
	l.apply(&state.AddTarget{ID: id, Destination: model.Destination{Service: service, Fingerprint: id, URL: model.SealedSecret{Ciphertext: []byte(id)}}}, by)
}

// notify causes notifications for anna, about the instances i1, i2 and so on.
func (l *lab) notify(count int) {
	for range count {
		l.created++
		name := fmt.Sprint("i", l.created)
		l.apply(&state.CreateInstance{ID: name, Workspace: "w0", Name: name, Kind: model.KindJob, Spec: model.RunSpec{Image: "demo"},
			Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100}}, anna)
		l.apply(&state.DeleteInstance{ID: name}, statetest.Admin("root"))
	}
}

func (l *lab) wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (l *lab) expectTitles(target string, want ...string) {
	l.Helper()
	var got []string
	for _, m := range l.messagesOf(target) {
		got = append(got, strings.TrimPrefix(m.Title, "lab: "))
	}
	if !slices.Equal(got, want) {
		l.Errorf("%s has received %q, want %q", target, got, want)
	}
}

func deleted(first, last int) (titles []string) {
	for i := first; i <= last; i++ {
		titles = append(titles, fmt.Sprintf("job i%d was deleted", i))
	}
	return titles
}

func TestSlowTargetDelaysNoOther(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.answer("hangs", hang)
		l.answer("fails", refuse)
		for _, id := range []string{"hangs", "fails", "works"} {
			l.addTarget(id, send.Webhook, anna)
		}
		end := l.lead()
		l.notify(3)
		l.expectTitles("works", deleted(1, 3)...)
		if got := l.notifier.Counts()[send.Webhook]; got != (Count{Delivered: 3, Failed: 1}) {
			t.Errorf("counts: %+v", got)
		}

		// The next leader sends what is left, and nothing else.
		end()
		clear(l.answers)
		l.lead()
		for _, id := range []string{"hangs", "fails", "works"} {
			l.expectTitles(id, deleted(1, 3)...)
		}
	})
}

func TestTargetThatIsDownForDays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.addTarget("hook", send.Webhook, anna)
		l.answer("hook", refuse)
		l.lead()
		l.notify(model.MaxQueuedNotifications + 2)
		index := l.View().Index()
		l.wait(72 * time.Hour)
		if target := l.View().Target("hook"); target.LastError != "status 503" || l.View().Index() != index || l.attempts > 350 {
			t.Errorf("error %q after %d attempts and %d log entries", target.LastError, l.attempts, l.View().Index()-index)
		}
		l.answer("hook", nil)
		l.wait(maxRetryDelay)
		l.expectTitles("hook", append([]string{"2 notifications dropped"}, deleted(3, model.MaxQueuedNotifications+2)...)...)
		if target := l.View().Target("hook"); target.LastError != "" || target.Queued+target.Dropped != 0 {
			t.Errorf("after the delivery: %+v", target)
		}
	})
}

func TestTestEndsThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.addTarget("chat", "slack", anna)
		l.answer("chat", refuse)
		l.lead()
		l.notify(1)
		l.wait(time.Hour)
		for _, want := range []string{"status 503", ""} {
			l.apply(&state.TestTarget{ID: "chat"}, anna)
			l.wait(minRetryDelay)
			if target := l.View().Target("chat"); target.PendingTest != 0 || target.LastError != want {
				t.Errorf("want the result %q: %+v", want, target)
			}
			l.answer("chat", nil)
		}
		l.expectTitles("chat", "test notification", "job i1 was deleted")
	})
}

func TestNoFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.addTarget("chat", "slack", anna)
		l.lead()
		l.notify(100)
		l.expectTitles("chat", deleted(1, messageBurst)...)
		l.wait(10 * messageInterval)
		var all string
		for _, m := range l.messagesOf("chat") {
			if all += m.Text; len(m.Text) > maxMessage {
				t.Errorf("a message has %d bytes", len(m.Text))
			}
		}
		for i := 1; i <= 100; i++ {
			var isNext bool
			if _, all, isNext = strings.Cut(all, fmt.Sprintf("job i%d deleted", i)); !isNext {
				t.Fatalf("notification %d is missing or out of order", i)
			}
		}
		if n := len(l.messagesOf("chat")); n > messageBurst+4 {
			t.Errorf("%d messages", n)
		}
	})
}

// A queue that overflows between any two messages must deliver more than the numbers of its dropped notifications.
func TestOverflowingQueueMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.addTarget("chat", "slack", anna)
		l.lead()
		l.notify(messageBurst + model.MaxQueuedNotifications)
		for range 4 {
			l.notify(1)
			l.wait(messageInterval + time.Second)
		}
		if target := l.View().Target("chat"); target.Queued == model.MaxQueuedNotifications || target.Dropped > 0 {
			t.Errorf("%d notifications wait, and %d drops aren't reported", target.Queued, target.Dropped)
		}
	})
}

func TestRetriesLeaveTheLimitToOtherTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.addTarget("fails", "slack", anna)
		l.addTarget("works", "slack", anna)
		l.answer("fails", refuse)
		l.lead()
		l.notify(1)
		l.wait(20 * time.Second)
		l.notify(3)
		l.expectTitles("works", deleted(1, 4)...)
	})
}

// New targets and tests don't give a user more attempts, even if the attempts fail or the user interrupts them.
func TestNoFloodOfTests(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.lead()
		answers := []func(context.Context) error{nil, refuse, hang}
		for i := range 3 * messageBurst {
			id := fmt.Sprint("t", i)
			l.answer(id, answers[i%len(answers)])
			l.addTarget(id, "mailto", anna)
			l.apply(&state.TestTarget{ID: id}, anna)
			l.apply(&state.RemoveTarget{ID: id}, anna)
		}
		if l.attempts != messageBurst {
			t.Errorf("%d mails", l.attempts)
		}
	})
}

func TestRightsAreCheckedAtTheDelivery(t *testing.T) {
	tier.Invariant(t)
	for name, endRights := range map[string]func(*lab){
		"removed": func(l *lab) {
			l.apply(&state.RemoveMember{Workspace: "w0", User: "anna"}, statetest.Admin("root"))
		},
		"expired": func(l *lab) { l.wait(time.Hour) },
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newLab(t)
			l.addTarget(name, send.Webhook, state.Caller{Principal: "anna", Role: model.RoleMember, GrantsUntil: time.Now().Add(time.Hour)})
			l.notify(2)
			endRights(l)
			l.lead()
			l.expectTitles(name)
			if target := l.View().Target(name); target.Queued != 0 || !target.DeliveredAt.IsZero() {
				t.Errorf("%+v", target)
			}
		})
	}
}

func TestWebhookPayloadHasNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		l.apply(&state.IdentifyNode{Node: "n1", Name: "gpu-1", Role: model.NodeServer}, state.Caller{Role: model.RoleSystem})
		e := &model.Event{Workspace: "w0", Instance: "i1", InstanceName: "train", Node: "n1", Notification: &model.Notification{}}
		got := messageOf(l.View(), e).Payload.(payload).Data
		if got.WorkspaceName != "default" || got.InstanceName != "train" || got.NodeName != "gpu-1" {
			t.Errorf("payload = %+v, want the names default, train and gpu-1", got)
		}
	})
}

func TestCountsStartAtZero(t *testing.T) {
	counts := new(Notifier).Counts()
	for _, service := range []string{send.Webhook, "mailto", "smtp", "slack"} {
		if count, ok := counts[service]; !ok || count != (Count{}) {
			t.Errorf("%s doesn't start at 0: %v", service, counts)
		}
	}
}
