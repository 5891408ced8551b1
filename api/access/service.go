package access

import (
	"context"
	"net/http"
	"slices"

	"berth/internal/polling"
	"berth/model"
	"berth/state"
)

// callService passes an admitted request on to a service, and wakes the service if necessary. mount is the path under
// which the caller sees the service, or empty if it has its own hostname. An error means that nothing was sent.
func (g *Gate) callService(w http.ResponseWriter, r *http.Request, inst *model.Instance, mount string) error {
	// Chat UIs keep asking for the list of models, so berth answers for a service that isn't running.
	listsModels := r.Method == http.MethodGet && slices.Contains(modelLists, r.URL.Path)
	if listsModels && len(inst.Spec.Models) > 0 && inst.Status != model.StatusRunning {
		return writeModels(w, "", inst)
	}

	// Cancel the request if the caller loses access.
	ctx, stop := g.WithRights(r.Context(), func(v state.View, caller Principal) bool {
		current := v.Instance(inst.ID)
		return current != nil && v.CanCall(caller.StateCaller(), current)
	}, state.TopicInstances)
	defer stop()
	r = r.WithContext(ctx)

	// A small body may be just a heartbeat, which mustn't wake the service.
	if err := g.bodies.readIfAtMost(w, r, polling.MaxHeartbeat); err != nil {
		return err
	}

	held := &heldRequest{
		gate:    g,
		service: inst.ID,
		caller:  callerOf(r),
		use:     g.serviceUse(r, inst),
		isPage:  mount == "" && wantsPage(r),
	}
	conn, err := held.try(ctx, g.api.Cluster.View())
	mustWait := conn == nil && err == nil
	if mustWait {
		// Read the body before waiting, because net/http doesn't notice that a client has given up until then.
		if err := g.bodies.readIfAtMost(w, r, maxHeldBody); err != nil {
			return err
		}
		conn, err = held.wait(ctx)
	}

	held.observe(ctx, err)
	if err != nil {
		held.announceOutage(ctx)
		return err
	}
	defer conn.Close()

	response := g.newServiceResponse(w, r, inst)
	defer response.finish()
	g.forward(response, r, &inst.Spec.Ports[0], conn, mount)
	return nil
}

// announceOutage has the service's owner notified if the request was refused because the service is down.
func (h *heldRequest) announceOutage(ctx context.Context) {
	if ctx.Err() != nil || !h.use.IsRequest() {
		return // the caller gave up, or the request wouldn't have woken the service anyway
	}

	g := h.gate
	v := g.api.Cluster.View()
	inst := v.Instance(h.service)
	if inst == nil {
		return
	}

	// Skip an outage that's already been announced. Also skip a failed run, which has a notification of its own.
	outage := v.ServiceOutage(inst, g.api.Now())
	if outage == nil || outage.Reason == model.OutageFailed || inst.AnnouncedOutage.Covers(outage.Reason, g.api.Now()) {
		return
	}

	// Propose in the background, so that the response isn't delayed. If that fails, the next refused request tries
	// again.
	g.flights.DoChan("outage of "+inst.ID, func() (any, error) {
		cmd := &state.AnnounceOutage{ID: inst.ID, Reason: outage.Reason, Message: outage.Text.Message}
		return g.api.Cluster.Propose(g.api.Shutdown, cmd, state.Caller{Role: model.RoleSystem})
	})
}

// FinalError is an error with its own HTTP status, after which a client must not retry on its own.
type FinalError struct {
	Status int
	Err    error
}

func (e *FinalError) Error() string { return e.Err.Error() }
func (e *FinalError) Unwrap() error { return e.Err }
