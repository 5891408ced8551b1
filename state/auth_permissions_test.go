package state

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/tier"
)

// rolesAction is a row of the table of roles in docs/reference/roles.md, with the commands for it.
// WHOSE is mary for a member's own object, and carl, another member, for all other callers.
type rolesAction struct {
	text     string
	commands []string
}

var rolesActions = []rolesAction{
	{"Create instances, jobs and gangs, and start external runs",
		[]string{"create new in=w1 run=new", "gang g in=w1 members=2 kind=job", "external new in=w1"}},
	{"Connect to an instance, copy its files, and read its logs and secrets", []string{"read i-WHOSE"}},
	{"Start, stop, restart, change, keep and delete an instance",
		[]string{"start i-WHOSE run=new", "start i-WHOSE fresh run=new", "stop i-WHOSE",
			"restart i-WHOSE run=new", "extend i-WHOSE", "KeepInstance ID=i-WHOSE", "delete i-WHOSE", "PruneJobs Workspace=w1 Jobs=i-WHOSE"}},
	{"Open web apps that others have shared (audited)", []string{"EnterInstance ID=i-WHOSE Entrance=page"}},
	{"Call and wake a service that isn't shared", []string{"WakeService ID=svc-WHOSE"}},
	{"Put a service to sleep", []string{"SleepService ID=svc-WHOSE"}},
	{"Attach, keep and delete a detached volume",
		[]string{"create new in=w1 home=/home volume=v-WHOSE", "keep-volume v-WHOSE", "remove-volume v-WHOSE"}},
	{"Move and back up a volume, and restore, browse and delete its backups", []string{"MoveVolume ID=v-WHOSE", "BackUpVolume ID=v-WHOSE",
		"RestoreVolume Instance=i-WHOSE Backup=backup-of-WHOSE", "ShowBackup ID=backup-of-WHOSE", "RemoveBackup ID=backup-of-WHOSE"}},
	{"Transfer an instance or detached volume to another member",
		[]string{"TransferInstance ID=i-WHOSE To=tom NewID=new", "TransferVolumeOwnership ID=v-WHOSE To=tom"}},
	{"Renew and end an external run, and start and end its steps",
		[]string{"renew-external x-WHOSE", "end-external x-WHOSE succeeded", "step new of=x-WHOSE", "end-step s-WHOSE of=x-WHOSE"}},
	{"Create and rotate your own API keys", []string{"issue new workspace workspace=w1"}},
	{"Revoke workspace API keys", []string{"revoke-key k-WHOSE"}},
	{"Create, change and delete projects", []string{"project new in=w1", "update-project p1 title=new", "delete-project p1"}},
	{"Set your own secrets, and use your own and the workspace's secrets", []string{"secret new in=w1", "create new in=w1 secret=OURS"}},
	{"Add and delete your own SSH keys", []string{"ssh-key new in=w1", "remove-ssh-key own in=w1"}},
	{"Clear your own job caches", []string{"ClearCaches Workspace=w1"}},
	{"Add your own notification targets", []string{"notify new"}},
	{"Get node notifications, and test and remove other users' notification targets",
		[]string{"notify new kind=nodes", "TestTarget ID=ollys", "RemoveTarget ID=ollys"}},
	{"Set and delete workspace secrets", []string{"secret new in=w1 shared", "remove-secret OURS in=w1 shared"}},
	{"Import images for the whole workspace",
		[]string{"name-image ubuntu workspace=w1 digest=sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"}},
	{"Add existing users, and remove, block and unblock members",
		[]string{"member w1 vera", "remove-member w1 carl", "block w1 carl", "unblock w1 carl"}},
	{"Change the workspace's name, settings, budgets, concurrency limit and kill switch",
		[]string{"update w1 name=new slug=new daily=1 user-daily=1 max=2 keep-days=3", "kill-switch w1 on"}},
	{"Add and remove admins and owners, block admins, and revoke owners' API keys",
		[]string{"role w1 carl admin", "role w1 carl owner", "role w1 tom member",
			"remove-member w1 tom", "remove-member w1 olly", "block w1 tom", "unblock w1 tom", "revoke-key k-olly"}},
	{"Archive and delete the workspace", []string{"archive w1", "delete-workspace w1"}},
	{"Add and remove cluster users, and create and rotate other users' API keys", []string{"member w1 new",
		"issue new workspace workspace=w1 user=carl", "rotate k-carl", "rotate k-olly", "RemoveUser User=carl", "ReinstateUser User=gone"}},
	{"Change the plan, spending limit, monthly run limit and limit ceilings, and block owners",
		[]string{"update w1 plan=enterprise", "update w1 spending=1", "update w1 month=1",
			"update w1 most-daily=1", "update w1 default", "block w1 olly", "unblock w1 olly"}},
	{"Delete a reservation", []string{"DeleteReservation ID=res-WHOSE"}},
	{"Create and change GPU reservations", []string{"CreateReservation ID=new Workspace=w1 User=WHOSE GPUCount=1 Seconds=60",
		"UpdateReservation ID=res-WHOSE Seconds=120"}},
	{"Set a priority above 0", []string{"create new in=w1 priority=1"}},
	{"Create workspaces, and manage the cluster, nodes, images, templates, prices and registries",
		[]string{"name-image demo digest=sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
			"WithdrawImage Message=CVE Digest=sha256:" + strings.Repeat("b", 64), "ReinstateImage Digest=sha256:" + strings.Repeat("b", 64),
			"workspace new", "cluster-set daily=1", "kill-switch on", "reset-clock",
			"RestoreSnapshot", "cordon n1", "set-node n1 label=pool:a",
			"SetNodeRole Node=n1 Role=server", "drain n1", "fence n1", "RestoreNode Node=n1", "reset-key n1", "remove n1",
			"reap n1 c1", "adopt n1 c1", "template new", "delete-template shell",
			"price cpu=1", "unprice cpu", "price-model gpt", "unprice-model gpt",
			"login ghcr.io", "logout quay.io", "token new", "revoke t1",
			"issue new admin", "issue new metrics", "AcceptNode Node=n1", "ClearDevice UUID=GPU-0",
			"ForgetDevice UUID=GPU-0", "RepairDevice UUID=GPU-0", "CancelRepair UUID=GPU-0",
			"DrainDevice UUID=GPU-0", "EnableDevice UUID=GPU-0", "issue new drain"}},
}

// rolesWorld has a workspace with two users of each role, and the same objects of mary and carl.
func rolesWorld(t *testing.T) *world {
	w := newWorld(t)
	setup := `init
report n1 facts ready storage=10000 gpus=GPU-0 orphans=c1:none
report n2 facts ready storage=10000
workspace w1 name=team plan=scale
member w1 olga role=owner
member w1 olly role=owner
member w1 adam role=admin
member w1 tom role=admin
member w1 mary
member w1 carl
member w0 vera
RemoveUser User=gone
project p1 in=w1
secret OURS in=w1 shared
price cpu=0
price-model gpt
login quay.io
WithdrawImage Message=CVE Digest=sha256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb
token t1
notify ollys by=olly
issue k-olly workspace workspace=w1 user=olly`
	for _, user := range []string{"mary", "carl"} {
		setup += strings.ReplaceAll(`
create i-WHOSE in=w1 by=WHOSE
create svc-WHOSE in=w1 serve=80 by=WHOSE
create old-WHOSE in=w1 home=/home run=v-WHOSE on=n1 by=WHOSE
report n1 run=v-WHOSE:running volume=v-WHOSE:made
delete old-WHOSE by=WHOSE
report n1 run=v-WHOSE:stopped
BackUpVolume ID=v-WHOSE
external x-WHOSE in=w1 by=WHOSE
step s-WHOSE of=x-WHOSE by=WHOSE
issue k-WHOSE workspace workspace=w1 by=WHOSE`, "WHOSE", user)
	}
	for _, user := range []string{"mary", "adam", "olga", "root"} {
		setup += "\nssh-key own in=w1 by=" + user
	}
	setup += `
CreateReservation ID=res-mary Workspace=w1 User=mary GPUCount=1 From=2026-02-01T00:00:00Z Seconds=60
CreateReservation ID=res-carl Workspace=w1 User=carl GPUCount=1 From=2026-02-02T00:00:00Z Seconds=60`
	for text := range strings.SplitSeq(setup, "\n") {
		if out := w.command(parseLine(t, text)); !strings.Contains(out, "] ok") {
			t.Fatalf("%s: %s", text, out)
		}
	}
	return w
}

// permits reports whether a user may do something. The state doesn't change.
func (w *world) permits(user, text string) bool {
	saved := *w
	defer func() { *w = saved }()
	w.store = forked(w.store)
	for c := range w.store.View().AllBackups() {
		text = strings.ReplaceAll(text, "backup-of-"+w.store.View().Volume(c.Subject.ID).Owner, c.ID)
	}
	l := parseLine(w.t, text+" by="+user)
	by := l.caller()
	if l.words[0] == "read" {
		return w.store.View().CheckOwner(by, w.store.View().Instance(l.word(0))) == nil
	}
	res := w.apply(w.build(l), by)
	return res.Err == nil || res.Err.Code != model.CodeDenied && res.Err.Code != model.CodeNotFound
}

// allowed returns a cell of the table: yes, no, or own for members who may do something only with
// their own objects. All commands of a row must agree.
func (w *world) allowed(user string, a *rolesAction) string {
	cell := ""
	for _, text := range a.commands {
		answer := "no"
		if w.permits(user, strings.ReplaceAll(text, "WHOSE", "carl")) {
			answer = "yes"
		} else if user == "mary" && w.permits(user, strings.ReplaceAll(text, "WHOSE", "mary")) {
			answer = "own"
		}
		if cell != "" && cell != answer {
			w.t.Errorf("%s, for %s: %s for the first command, %s for %q", a.text, user, cell, answer, text)
		}
		cell = answer
	}
	return cell
}

// TestRoles compares the table of roles in docs/reference/roles.md with what the state permits. Each
// command has a place in the table, or is only for the cluster's own servers and nodes.
func TestRoles(t *testing.T) {
	tier.Invariant(t)
	const file, header = "../docs/reference/roles.md", "| Action | Member | Admin | Owner | Cluster admin |\n|---|---|---|---|---|\n"
	w := rolesWorld(t)
	listed := map[Type]bool{typeOf(&StoreAnswer{}): true} // the command changes nothing
	var table strings.Builder
	for i := range rolesActions {
		a := &rolesActions[i]
		fmt.Fprintf(&table, "| %s | %s | %s | %s | %s |\n", a.text, w.allowed("mary", a), w.allowed("adam", a), w.allowed("olga", a), w.allowed("root", a))
		for _, text := range a.commands {
			if l := parseLine(t, text); l.words[0] != "read" {
				listed[typeOf(w.build(l))] = true
			}
		}
	}
	for kind := range commandKinds {
		if res := w.apply(newCommand(kind), Caller{Principal: "root", Role: model.RoleClusterAdmin}); !listed[kind] &&
			(res.Err == nil || res.Err.Code != model.CodeDenied) {
			t.Errorf("%s: people may use this command, so it needs a row in rolesActions: %+v", auditActions[kind], res)
		}
	}
	guide, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, found := bytes.Cut(guide, []byte(header))
	old, after, _ := bytes.Cut(rest, []byte("\n\n"))
	if got := strings.TrimSuffix(table.String(), "\n"); !found || string(old) != got {
		if !*rewrite || !found {
			t.Fatalf("the table of roles in %s isn't what the state permits (-rewrite takes it):\n%s%s", file, header, got)
		}
		if err := os.WriteFile(file, bytes.Join([][]byte{before, []byte(header), []byte(got), []byte("\n\n"), after}, nil), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
