package server

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/model"
	"berth/state"
	"berth/test/support/tier"
)

// slowForecaster sends each simulation to a test, and so lasts until the test has received the simulation.
type slowForecaster chan string

func (f slowForecaster) Queue(state.View, time.Time, func(*model.Run) (string, string)) iter.Seq[*model.QueueRow] {
	f <- "queue"
	return func(func(*model.QueueRow) bool) {}
}

func (f slowForecaster) QueueEntry(state.View, time.Time, *model.Run, func(*model.Run) (string, string)) *model.QueueEntry {
	f <- "explain"
	return nil
}

func (slowForecaster) LatestEnd(state.View, *model.Run) time.Time { return time.Time{} }

// One caller asks for the queue many times at once. The request of a colleague waits for only one of these requests.
func TestCallersTakeTurnsForTheQueue(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		r, simulations := &rig{Cluster: apitest.NewCluster(t)}, make(slowForecaster)
		r.api = newAPI(t, r.Cluster, func(c *api.Config) { c.Forecaster = simulations })
		r.instance("one")
		var requests sync.WaitGroup
		send := func(user, path string) {
			caller := access.WithPrincipal(t.Context(), access.Principal{User: user, Role: model.RoleClusterAdmin})
			requests.Go(func() { apitest.Request(caller, r.api.Handler(), "GET", api.BasePath+path, "") })
			synctest.Wait()
		}
		for range 3 {
			send("mallory", "/queue")
		}
		send("anna", "/instances/root%2Fone/explain")
		send("bob", "/queue")
		var order []string
		for range 5 {
			order = append(order, <-simulations)
			synctest.Wait()
		}
		requests.Wait()
		if want := []string{"queue", "explain", "queue", "queue", "queue"}; !slices.Equal(order, want) {
			t.Errorf("the order is %q, want %q", order, want)
		}
	})
}

// inputForecaster sends the log index and the time of each simulation to a test.
type inputForecaster struct {
	api.Forecaster
	inputs chan string
}

func (f inputForecaster) Queue(v state.View, now time.Time, _ func(*model.Run) (string, string)) iter.Seq[*model.QueueRow] {
	f.inputs <- fmt.Sprint(v.Index(), now)
	return func(func(*model.QueueRow) bool) {}
}

// Many home screens ask while the state keeps changing. All requests that have waited get one forecast, of the latest state.
func TestWaitingRequestsShareAForecast(t *testing.T) {
	tier.Invariant(t)
	synctest.Test(t, func(t *testing.T) {
		r, inputs := &rig{Cluster: apitest.NewCluster(t)}, make(chan string)
		r.api = newAPI(t, r.Cluster, func(c *api.Config) { c.Forecaster, c.Now = inputForecaster{inputs: inputs}, time.Now })
		var requests sync.WaitGroup
		defer requests.Wait()
		send := func(user, path string) {
			caller := access.WithPrincipal(t.Context(), access.Principal{User: user, Role: model.RoleClusterAdmin})
			requests.Go(func() { apitest.Request(caller, r.api.Handler(), "GET", api.BasePath+path, "") })
			synctest.Wait()
		}
		for i := range 15 {
			r.As(model.RoleClusterAdmin, admin, &state.SetPrice{Resource: "gpu", GPUType: "*", Amount: int64(1 + i)})
			send(fmt.Sprint("user", i), "/queue?others=true")
			send(fmt.Sprint("user", i), "/spending")
		}
		var got []string
		for range 30 {
			got = append(got, <-inputs)
			time.Sleep(time.Millisecond)
		}
		if got = slices.Compact(got); len(got) != 2 || !strings.HasPrefix(got[1], fmt.Sprint(r.View().Index(), " ")) {
			t.Errorf("the simulations begin from %q, want the first state and the latest state", got)
		}
		time.Sleep(time.Minute)
		if send("anna", "/queue"); slices.Contains(got, <-inputs) {
			t.Error("the forecast is a minute old")
		}
	})
}
