package server

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/api/apitest"
	"berth/model"
	"berth/model/listing"
	"berth/model/process"
	"berth/test/support/tier"
)

// Each way into the instance of another user leaves an audit record, and is closed while no record can be written.
func TestEnteringIsAudited(t *testing.T) {
	tier.Invariant(t)
	r, workspace := newTeamRig(t)
	r.putTemplate(notebookTemplate())
	inst := decode[model.Instance](t, r.requestAs(as("eve"), "POST", "instances",
		`{"name":"nb","resources":{"gpu_count":0},"template":{"name":"notebook","variables":{"token":"hunter2"}}}`), 201)
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	agent, calls := r.withAgent(), 0
	called := func() error { calls++; return model.Errorf(model.CodeConflict, "the agent was called") }
	agent.exec = func(context.Context, process.ExecSpec, process.ExecStreams) (int, error) { return 0, called() }
	agent.logs = func(context.Context, string, model.LogSpec, io.Writer) error { return called() }
	agent.dial = func(context.Context, int) (model.Stream, error) { return nil, called() }
	agent.copyFrom = func(string, io.Writer) error { return called() }
	agent.copyTo = func(string, io.Reader) error { return called() }
	agent.list = func(string, string) (*listing.Listing, error) { return nil, called() }
	enter := func(user, want string) {
		t.Helper()
		before := r.View().Index()
		for request := range strings.FieldsSeq(`GET/exec GET/exec?terminal=1 GET/forward?port=80 GET/files?path=/a PUT/files?path=/a
			GET/files/content?path=/a GET/files/list?path=/a GET/logs GET/access`) {
			ctx := access.WithPrincipal(t.Context(), as(user))
			apitest.Request(ctx, r.api.Handler(), request[:3], api.BasePath+"/instances/eve%2Fnb"+request[3:], "", "Upgrade", "websocket")
		}
		var got []string
		for record := range r.View().Audits(0) {
			if record.Index > before && record.Actor == user && record.Target == inst.ID && record.Workspace == workspace {
				got = append(got, strings.TrimPrefix(record.Action, "enter_"))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s has the records %q, want %q", user, got, want)
		}
	}
	r.Down = model.Errorf(model.CodeUnavailable, "there is no leader")
	if enter("adam", ""); calls > 0 {
		t.Error("an admin has entered without a record")
	}
	if enter("eve", ""); calls == 0 {
		t.Error("the owner needs a leader")
	}
	r.Down = nil
	enter("adam", "exec terminal port read_files write_files read_files list_files logs tokens")
	enter("adam", "exec terminal read_files write_files read_files")
	r.now = func() time.Time { return time.Now().Add(10 * time.Minute) }
	enter("adam", "exec terminal port read_files write_files read_files list_files logs tokens")
	if a := r.requestAs(as("eve"), "GET", "events", ""); !strings.Contains(string(a.Body), "adam accessed instance nb") {
		t.Errorf("the owner doesn't see who has entered: %s", a.Body)
	}
	reader := r.key(`{"kind":"admin","read_contents":true}`)
	wantProblem(t, r.request("GET", "instances/nb/files/list?path=/a", "", "X-Api-Key", reader.Secret), 409, model.CodeConflict, "was called")
}
