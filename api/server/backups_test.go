package server

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/api"
	"berth/model"
	"berth/state"
)

// silentDisks never says how much has arrived.
type silentDisks struct{ model.DiskService }

func (silentDisks) ReceiveStatus(ctx context.Context, _ string) (model.ReceiveStatus, error) {
	<-ctx.Done()
	return model.ReceiveStatus{}, ctx.Err()
}

func (a *testAgent) Disks() model.DiskService { return silentDisks{} }

// newBackupRig returns a team with two further nodes, and with the stranger vera.
func newBackupRig(t *testing.T) *rig {
	r, _ := newTeamRig(t)
	r.now = func() time.Time { return r.At }
	r.putTemplate(model.Template{Name: "kept", Spec: model.Spec{Image: "demo", VolumePath: "/data"}, Kind: model.KindInteractive})
	other := r.As(model.RoleClusterAdmin, admin, &state.CreateWorkspace{Slug: "other"}).Object
	r.As(model.RoleClusterAdmin, admin, &state.SetMember{Workspace: other, User: "vera", Role: model.RoleOwner, New: true})
	for _, name := range []string{"host2", "host3"} {
		r.As(model.RoleClusterAdmin, admin, &state.CreateToken{ID: name, Role: model.NodeServer, Hash: name})
		r.As(model.RoleSystem, "leader", &state.AdmitNode{Token: name, Secret: name, Node: name, Name: name, Role: model.NodeServer, Key: name, Address: name + ":1"})
		r.As(model.RoleNode, name, &state.Report{Report: model.Report{Node: name, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1},
			Facts: &model.NodeFacts{Name: name, BootID: "boot", StorageMiB: 1 << 20}, Ready: &model.Readiness{Ready: true}}})
	}
	return r
}

// stoppedNotebook creates the instance nb, and returns it with the id of its volume.
func (r *rig) stoppedNotebook(user string) *model.Instance {
	return r.runOnce(decode[model.Instance](r.T, r.requestAs(as(user), "POST", "instances", `{"name":"nb","template":{"name":"kept"}}`), 201))
}

func (r *rig) runOnce(inst model.Instance) *model.Instance {
	r.Place(inst.Run)
	r.SetPhase(inst.Run, model.PhaseRunning, "running")
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: inst.Run, OnDisk: true}}})
	r.request("POST", "instances/"+inst.ID+"/stop", "")
	r.SetPhase(inst.Run, model.PhaseStopped, "stop_requested")
	r.Report(model.Report{Volumes: []model.VolumeReport{{ID: inst.Run, OnDisk: true, IdleMiB: 10}}})
	return r.View().Instance(inst.ID)
}

func (r *rig) completeBackup(volume string) model.Backup {
	r.At = r.At.Add(time.Minute)
	c := decode[model.Backup](r.T, r.request("POST", "volumes/"+volume+"/backups", ""), 201)
	r.As(model.RoleSystem, "leader", &state.EndBackup{ID: c.ID, Head: "sum", DataMiB: 10})
	return c
}

func TestOnlyOwnersUseBackups(t *testing.T) {
	r := newBackupRig(t)
	nb := r.stoppedNotebook("eve")
	c := r.completeBackup("nb")
	shown := decode[model.Volume](t, r.requestAs(as("eve"), "POST", "backups/"+c.ID+"/show", ""), 200)
	r.As(model.RoleSystem, "leader", &state.EndMove{Volume: shown.ID, File: shown.ID})
	agent, files := r.withAgent(), "instances/"+shown.ID+"/files?path=/data"
	agent.copyFrom = func(string, io.Writer) error { return nil }
	for _, request := range []string{"POST volumes/V/move", "POST volumes/V/backups", "GET volumes/V/backups", "GET volumes/V/backups/latest",
		"GET volumes/I/backups", "GET backups/C", "DELETE backups/C", "POST backups/C/show", "POST instances/I/restore", "GET instances/V/files?path=/", "GET " + files} {
		method, path, _ := strings.Cut(request, " ")
		path = strings.NewReplacer("V", nb.Volume, "I", nb.ID, "C", c.ID).Replace(path)
		for user, want := range map[string]int{"bob": 403, "vera": 404} {
			if a := r.requestAs(as(user), method, path, "{}"); a.Status != want {
				t.Errorf("%s by %s: %d %s", request, user, a.Status, a.Body)
			}
		}
	}
	for user, want := range map[string]int{"bob": 403, "adam": 403, "vera": 422} {
		decode[api.Problem](t, r.requestAs(as(user), "POST", "instances", `{"name":"x","template":{"name":"kept"},"volume":"`+c.ID+`"}`), want)
	}
	wantProblem(t, r.requestAs(as("eve"), "PUT", files, "", "Content-Type", api.BinaryType), 409, model.CodeConflict, "read-only backup")
	if a := r.requestAs(as("adam"), "GET", files, ""); a.Status != 200 || len(agent.opened) != 1 || agent.opened[0].ImageDigest != digest {
		t.Errorf("%d %s, after opening %+v", a.Status, a.Body, agent.opened)
	}
	isEntering := func(a *model.AuditRecord) bool {
		return a.Actor == "adam" && a.Action == "enter_read_files" && a.Target == nb.ID
	}
	if !slices.ContainsFunc(slices.Collect(r.View().Audits(0)), isEntering) {
		t.Error("an admin has read a backup without a record")
	}
}

func TestWhichBackupANameMeans(t *testing.T) {
	r := newBackupRig(t)
	want := func(user, when string, c model.Backup) {
		t.Helper()
		if got := decode[model.Backup](t, r.requestAs(as(user), "GET", "volumes/nb/backups/"+when, ""), 200); got.ID != c.ID {
			t.Errorf("%s gets the backup of %v, want that of %v", user, got.CreatedAt, c.CreatedAt)
		}
	}
	ofBob := r.completeBackup(r.stoppedNotebook("bob").Volume)
	r.request("DELETE", "instances/nb", "")
	wantProblem(t, r.requestAs(as("adam"), "GET", "volumes/nb/backups", ""), 404, model.CodeNotFound, "backups bob/nb")
	nb := r.stoppedNotebook("eve")
	want("bob", "latest", ofBob)
	wantProblem(t, r.requestAs(as("adam"), "GET", "volumes/nb/backups/"+ofBob.ID, ""), 404, model.CodeNotFound)
	decode[model.Volume](t, r.requestAs(as("adam"), "POST", "volumes/"+ofBob.Subject.ID+"/transfer", `{"to":"eve","allow_secrets":true}`), 200)
	want("eve", ofBob.ID, ofBob)
	wantProblem(t, r.requestAs(as("eve"), "POST", "instances/nb/restore", "{}"), 404, model.CodeNotFound, "nb has no usable backup")

	early := r.completeBackup("nb")
	r.request("POST", "nodes/"+early.Target+"/cordon", "")
	r.runOnce(decode[model.Instance](t, r.request("POST", "instances/nb/start?fresh_volume=true", ""), 200))
	present, ofDetached := r.completeBackup("nb"), r.completeBackup(nb.Volume)
	r.As(model.RoleSystem, "leader", &state.MarkBackupDamaged{ID: r.completeBackup("nb").ID})
	want("eve", "latest", present)
	want("eve", ofDetached.ID, ofDetached)
	want("eve", present.CreatedAt.Add(-time.Second).Format(time.RFC3339), early)
	r.As(model.RoleSystem, "leader", &state.SetReachable{Node: present.Target})
	want("eve", "latest", present) // not the reachable backup of a volume that she has left
}

func TestFilesOfAMovingVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBackupRig(t)
		nb, agent := r.stoppedNotebook("eve"), r.withAgent()
		agent.copyFrom = func(string, io.Writer) error { return nil }
		move := func(node string) *model.Move {
			return decode[model.Volume](t, r.request("POST", "volumes/"+nb.ID+"/move", `{"node":"`+node+`"}`), 200).Incoming
		}
		if move("host2") == nil || move("host1") != nil {
			t.Fatal("the volume's own node hasn't canceled the move")
		}
		paths, file := []string{"instances/nb/files?path=/data", "runs/" + nb.Run + "/results"}, ""
		for _, node := range []string{"host2", "host1"} {
			move(node)
			for _, path := range paths {
				wantProblem(t, r.request("GET", path, ""), 409, model.CodeConflict, " to "+node, "Try again")
			}
			file = r.View().Volume(nb.Volume).Incoming.File
			r.As(model.RoleSystem, "leader", &state.EndMove{Volume: nb.Volume, File: file})
		}
		for i, path := range paths {
			if a := r.request("GET", path, ""); a.Status != 200 || agent.opened[i].Volume != file {
				t.Errorf("%s: %d %s, after opening %+v", path, a.Status, a.Body, agent.opened)
			}
		}
		r.request("POST", "nodes/host1/drain", "{}")
		if n := decode[model.Node](t, r.requestAs(as("vera"), "GET", "nodes/host1", ""), 200); len(n.Volumes) > 0 {
			t.Errorf("a stranger sees %v", n.Volumes)
		}
	})
}

func TestBucketIsTriedOnlyForAdmins(t *testing.T) {
	r := newBackupRig(t)
	var asked atomic.Bool
	s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Store(true)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer s3.Close()
	body := `{"bucket":{"url":"` + s3.URL + `/lab","access_key":"me","secret_key":"hunter2"}}`
	if wantProblem(t, r.requestAs(as("adam"), "PATCH", "cluster", body), 403, model.CodeDenied); asked.Load() {
		t.Error("the server has connected to the address of a member")
	}
	p := wantProblem(t, r.request("PATCH", "cluster", body), 409, model.CodeConflict, "nothing was changed")
	if strings.Contains(p.Detail, "hunter2") || r.View().Cluster().Bucket != nil {
		t.Errorf("the bucket is %v after: %s", r.View().Cluster().Bucket, p.Detail)
	}
	r.As(model.RoleClusterAdmin, admin, &state.UpdateCluster{Bucket: &model.Bucket{URL: s3.URL + "/lab", AccessKey: "me"}})
	decode[model.Cluster](t, r.request("PATCH", "cluster", string(r.request("GET", "cluster", "").Body)), 200)
	if r.View().Cluster().Bucket.AccessKey != "me" {
		t.Error("a client that sent the cluster back has removed the login")
	}
}
