package server

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"berth/api"
	"berth/api/access"
	"berth/model"
	"berth/model/snapshotfile"
	"berth/test/support/tier"
)

// Only cluster admins can save and restore a snapshot.
func TestSnapshots(t *testing.T) {
	tier.Invariant(t)
	r := newRig(t)
	r.instance("kept")
	file := r.request("GET", "cluster/snapshot", "")
	head, err := snapshotfile.Verify(strings.NewReader(string(file.Body)))
	if file.Status != 200 || err != nil || head.Contents.Instances != 1 || head.Term != 3 {
		t.Fatalf("status %d, head %+v, %v", file.Status, head, err)
	}
	r.instance("later")
	plan := decode[model.RestoreResult](t, r.request("POST", "cluster/snapshot?dry_run=true", string(file.Body)), 200)
	if plan.Applied || len(plan.LostInstances) != 1 || r.View().Cluster().Incarnation != 1 {
		t.Errorf("the plan: %+v", plan)
	}
	wantProblem(t, r.request("POST", "cluster/snapshot", string(file.Body[:500])), 422, model.CodeInvalid, "truncated after")
	for _, ask := range []string{"GET cluster/snapshot", "POST cluster/snapshot", "POST cluster/snapshot?dry_run=true", "POST cluster/clock/reset"} {
		method, path, _ := strings.Cut(ask, " ")
		wantProblem(t, r.requestAs(access.Principal{User: "bob", Role: model.RoleMember}, method, path, string(file.Body)),
			403, model.CodeDenied, "cluster admin")
	}
	r.now = func() time.Time { return r.At }
	for _, limit := range []string{`"ttl_seconds":3600`, `"allowed_ips":["192.0.2.0/24","127.0.0.1"]`} {
		limited := r.key(`{"kind":"admin",` + limit + `}`)
		wantProblem(t, r.request("POST", "cluster/snapshot", string(file.Body), "X-Api-Key", limited.Secret), 403, model.CodeDenied, "expiration or IP restriction")
	}
	key := r.key(`{"kind":"admin","user":"olga"}`)
	done := decode[model.RestoreResult](t, r.request("POST", "cluster/snapshot", string(file.Body), "X-Api-Key", key.Secret), 200)
	if record := decode[api.Page[model.AuditRecord]](t, r.request("GET", "audit", ""), 200).Items[0]; record.Action != "restore_snapshot" ||
		record.Result != "ok" || record.Actor != "olga" || record.Key != key.ID {
		t.Errorf("the audit record of the restore: %+v", record)
	}
	if v := r.View(); !done.Applied || done.Incarnation != 2 || v.Cluster().Incarnation != 2 || v.Contents().Instances != 1 || v.HasSnapshotParts() {
		t.Errorf("restored: %+v; the state has %+v", done, v.Contents())
	}
}

// The status warns when the cluster's time is ahead of the clock, and the command in the
// warning helps.
func TestClockAhead(t *testing.T) {
	r := newRig(t)
	r.now = func() time.Time { return r.View().At().Add(-time.Minute) }
	warned := func() bool {
		s := decode[model.Overview](t, r.request("GET", "status", ""), 200)
		return strings.Contains(fmt.Sprint(s.Warnings), "berth admin cluster clock reset")
	}
	if warned() {
		t.Error("a minute is too much")
	}
	now := r.View().At().Add(-2 * time.Hour)
	r.now = func() time.Time { return now.Add(time.Second) }
	if !warned() {
		t.Error("two hours are no reason for a warning")
	}
	if is := decode[model.ClockReset](t, r.request("POST", "cluster/clock/reset", ""), 200); is.Reset {
		t.Errorf("by the leader's clock it isn't ahead: %+v", is)
	}
	r.At = now
	if is := decode[model.ClockReset](t, r.request("POST", "cluster/clock/reset", ""), 200); !is.Reset || !is.Now.Before(is.Before) {
		t.Errorf("the reset gave %+v", is)
	}
	if warned() {
		t.Error("it warns after the reset")
	}
}
