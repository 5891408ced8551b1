package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/test/support/hosts"
)

// The leader dies while a webhook holds back its answer to the second notification. The next leader sends this
// notification again with the same id, and then the others in their order.
func TestNotificationsSurviveLeaderFailure(t *testing.T) {
	tr := newFaultTest(t)
	var mu sync.Mutex
	var received []string // name of the instance, and id
	isHolding, isKilled := make(chan struct{}), make(chan struct{})
	hold := sync.OnceFunc(func() { close(isHolding) })
	hook := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body struct{ Data model.Notification }
		_ = json.NewDecoder(r.Body).Decode(&body) // a broken request has no title
		if words := strings.Fields(body.Data.Title); len(words) > 1 {
			mu.Lock()
			received = append(received, words[1]+" "+r.Header.Get("Webhook-Id"))
			mu.Unlock()
		}
		select {
		case <-isKilled:
		default:
			if strings.Contains(body.Data.Title, " i2 ") {
				hold()
				<-r.Context().Done()
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}
	}))
	listener, err := tr.rack.Listen()
	if err != nil {
		t.Fatal(err)
	}
	_ = hook.Listener.Close()
	hook.Listener = listener
	hook.Start()
	defer hook.Close()
	for _, h := range tr.rack.Hosts {
		h.Options = []string{"--notify-allow", "10.78.0.0/24"}
	}
	tr.prepare()

	leader := tr.leader()
	other := slices.DeleteFunc(tr.servers(), func(h *hosts.Host) bool { return h == leader })[0]
	key, err := other.Client().CreateKey(t.Context(), model.CreateKeyRequest{Kind: model.KeyAdmin, User: "anna"})
	if err != nil {
		t.Fatal(err)
	}
	anna := other.ClientWithKey(key.Secret)
	must := func(what string, do func(context.Context) error) {
		t.Helper()
		ctx := client.WithIdempotencyKey(t.Context(), what)
		if err := hosts.Eventually(ctx, do); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	must("add", func(ctx context.Context) error {
		_, err := anna.AddTarget(ctx, model.AddTargetRequest{URL: hook.URL, On: []model.NotificationKind{model.NotifyEnded}})
		return err
	})
	notify := func(name string) {
		must("create "+name, func(ctx context.Context) error {
			_, err := anna.Instances.Create(ctx, json.RawMessage(`{"name":"`+name+`","template":{"name":"demo"},"start":false}`))
			return err
		})
		must("delete "+name, func(ctx context.Context) error { return other.Client().Instances.Delete(ctx, name) })
	}
	notify("i1")
	notify("i2")
	notify("i3")
	<-isHolding
	leader.Kill()
	close(isKilled)
	notify("i4")
	must("all arrive", func(context.Context) error {
		mu.Lock()
		defer mu.Unlock()
		var order []string
		for _, r := range slices.Compact(slices.Clone(received)) {
			order = append(order, strings.Fields(r)[0])
		}
		if !slices.Equal(order, []string{"i1", "i2", "i3", "i4"}) || len(received) == len(order) {
			return fmt.Errorf("received %q", received)
		}
		return nil
	})
}
