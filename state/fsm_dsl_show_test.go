package state

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/model/oci"
)

// show executes the verbs that print the state.
func (w *world) show(l *line) (string, bool) {
	v, id := w.store.View(), l.word(0)
	var out strings.Builder
	switch l.words[0] {
	case "run":
		out.WriteString(showRun(v.Run(id)))
	case "notifications":
		out.WriteString(showQueue(v, id))
	case "targets":
		out.WriteString(showTargets(v))
	case "runs":
		for r := range v.AllRuns() {
			out.WriteString(showRun(r))
		}
	case "waits":
		out.WriteString(showGangWaits(v, id))
	case "peers":
		out.WriteString(showPeers(v.Run(id)))
	case "instance":
		out.WriteString(showInstance(v.Instance(id)))
	case "devices":
		for d := range v.Devices() {
			out.WriteString(showDevice(d))
		}
	case "nodes":
		for n := range v.Nodes() {
			out.WriteString(showNode(n))
		}
	case "offers":
		out.WriteString(showOffers(v.Node(id)))
	case "outlook":
		out.WriteString(showOutlook(v))
	case "faults": // stays= is a run without another place
		out.WriteString(showFaults(v, l.get("stays", "")))
	case "reaps":
		for _, container := range v.NodeInstructions(id).KillOrphans {
			out.WriteString(container + "\n")
		}
	case "tokens":
		for j := range v.Tokens() {
			out.WriteString(showToken(j, v.At()))
		}
	case "audit":
		for r := range v.Audits(uint64(l.number("from", 0))) {
			fmt.Fprintf(&out, "%d: %s (%s %q) %s %q in %q: %s%s\n", r.Number, r.Actor, r.Role, r.Key, r.Action, r.Target, r.Workspace, r.Result,
				showAuditChanges(r.Changes))
		}
	case "keys":
		for k := range v.Keys() {
			out.WriteString(showKey(k, v.At()))
		}
	case "members":
		for m := range v.Members(id) {
			out.WriteString(showMember(m))
		}
	case "projects":
		for p := range v.Projects(id) {
			out.WriteString(showProject(v, p))
		}
	case "secrets":
		for s := range v.Secrets(id, l.get("of", "")) {
			fmt.Fprintf(&out, "%s of %q, changed at %d\n", s.Name, s.Owner, s.ModifyIndex)
		}
	case "ssh-keys":
		if a := v.AuthorizedKeys(id, l.get("of", "")); a != nil {
			for _, k := range a.Keys {
				fmt.Fprintf(&out, "%s %q %s\n", k.ID, k.Name, k.AuthorizedLine(k.PublicKey))
			}
		}
	case "ssh-keys-of": // the keys that were given to an instance
		inst := v.Instance(id)
		publicKeys, _ := inst.Spec.SplitSSHKeys()
		for _, key := range publicKeys {
			fmt.Fprintln(&out, inst.SSHKeyRestrictions.AuthorizedLine(key))
		}
	case "secret-of": // the value that an instance gets
		if s, err := v.Secret(v.Instance(id), l.word(1)); err != nil {
			fmt.Fprintln(&out, err)
		} else {
			fmt.Fprintf(&out, "%s of %q\n", s.Value.Ciphertext, s.Owner)
		}
	case "workspaces":
		for w := range v.Workspaces("") {
			out.WriteString(showWorkspace(w))
		}
	case "templates":
		for t := range v.Templates("") {
			fmt.Fprintf(&out, "%s image=%s built_in=%v\n", t.Name, t.Image, t.BuiltIn)
		}
	case "volumes":
		for ws := range v.Workspaces("") {
			for x := range v.Volumes(ws.ID, "") {
				out.WriteString(showVolume(x))
			}
		}
	case "uploads": // the archives that a node must keep
		fmt.Fprintln(&out, len(v.NodeInstructions(l.word(0)).Uploads), "needed")
	case "purges":
		for _, volume := range v.NodeInstructions(id).PurgeVolumes {
			out.WriteString(volume + "\n")
		}
	case "times":
		out.WriteString(showTimes(v, l.words[1:]))
	case "next-due":
		fmt.Fprintln(&out, v.NextTickAt().Format(time.RFC3339))
	case "registries":
		for r := range v.Registries() {
			fmt.Fprintf(&out, "%s as %s\n", r.Host, r.Username)
		}
	case "image-names":
		for n := range imageNames.Scan(v.txn, "id") {
			_, reference := oci.CutScope(n.Reference)
			fmt.Fprintf(&out, "%s is %.12s, says %s", reference, n.Digest, n.User)
			if n.Workspace != "" {
				fmt.Fprintf(&out, "; for %s in %s", cmp.Or(n.Owner, "all"), n.Workspace)
			}
			out.WriteString("\n")
		}
	case "events":
		out.WriteString(w.eventsFrom(l.get("after", "")))
	case "cluster":
		c := v.Cluster()
		fmt.Fprintf(&out, "%s version %d, incarnation %d; index %d at %s\n", c.ID, c.Version, c.Incarnation, v.Index(),
			v.At().Format("2006-01-02T15:04:05Z"))
	default:
		return "", false
	}
	if out.Len() == 0 {
		return "nothing\n", true
	}
	return out.String(), true
}

func showRun(r *model.Run) string {
	if r == nil {
		return "no such run\n"
	}
	out := fmt.Sprintf("%s %s, wanted %s", r.ID, r.Phase, r.Desired)
	if r.Node != "" {
		out += " on " + r.Node
		for _, a := range r.Devices {
			out += fmt.Sprintf(" %s:%d", a.UUID, a.Milli)
		}
		out += fmt.Sprintf(" epoch %d.%d", r.Epoch.Incarnation, r.Epoch.Index)
	}
	if r.Replaces != "" {
		out += ", after " + r.Replaces
	}
	if r.Spec.Upload != nil {
		out += ", with upload"
	}
	if r.ExitCode != nil {
		out += fmt.Sprintf(", exit %d", *r.ExitCode)
	}
	if r.OOM {
		out += ", out of memory"
	}
	if r.Priority != 0 {
		out += fmt.Sprintf(", priority %d", r.Priority)
	}
	if r.Preemptible {
		out += ", preemptible"
	}
	if r.Guaranteed && !r.Phase.IsTerminal() {
		out += ", guaranteed"
	}
	if r.Unreleased {
		out += ", unreleased"
	}
	if r.Volume != "" {
		out += ", volume " + r.Volume
	}
	if r.RDMA != "" {
		out += ", " + string(r.RDMA)
	}
	if r.Spec.FreshRoot {
		out += ", fresh root"
	}
	return out + fmt.Sprintf(": %s (%s)\n", r.Message, r.Reason)
}

func showVolume(x *model.Volume) string {
	out := fmt.Sprintf("%s of %q on %s, %d MiB, %s", x.ID, x.Name, x.Node, x.SizeMiB, x.Policy)
	for _, flag := range []struct {
		is   bool
		text string
	}{{x.OnDisk, "made"}, {x.Detached, "detached"}, {x.PurgeAnnounced, "warned"}, {x.Purging, "purging"}} {
		if flag.is {
			out += ", " + flag.text
		}
	}
	if x.Owner != "" && x.Owner != "root" {
		out += ", owned by " + x.Owner
	}
	if x.IdleMiB != 0 {
		out += fmt.Sprintf(", idle with %d MiB", x.IdleMiB)
	}
	if !x.PurgeAt.IsZero() {
		out += ", purged at " + x.PurgeAt.Format(time.RFC3339)
	}
	if x.Reason != "" {
		out += fmt.Sprintf(": %s (%s)", x.Message, x.Reason)
	}
	return out + "\n"
}

func showInstance(i *model.Instance) string {
	if i == nil {
		return "no such instance\n"
	}
	out := fmt.Sprintf("%s %q of %s %s, wanted %s, run %q", i.ID, i.Name, i.Owner, i.Status, i.Desired, i.Run)
	if i.NextRun != "" {
		out += ", next " + i.NextRun
	}
	if i.Volume != "" {
		out += ", volume " + i.Volume
	}
	for _, a := range i.Access {
		out += fmt.Sprintf(", at %s:%d", a.Host, a.Port)
	}
	return out + fmt.Sprintf(": %s (%s)\n", i.Message, i.Reason)
}

func showDevice(d *gpu.Device) string {
	out := fmt.Sprintf("%s on %s: %s, %s", d.UUID, d.Node, d.State, d.Health)
	if d.Missing {
		out += ", missing"
	}
	if d.Blocked != "" {
		out += ", blocked by " + d.Blocked
	}
	if v := d.HealthCheck; v != nil {
		out += ", checked " + v.At.Format(time.TimeOnly)
	}
	for _, h := range d.Holders {
		out += fmt.Sprintf(", %s has %d", h.Run, h.Milli)
	}
	if p := d.Problem(); p != (gpu.Fault{}) {
		out += fmt.Sprintf(": %s (%s)", p.Message, p.Reason)
	}
	return out + "\n"
}

func showNode(n *model.Node) string {
	out := fmt.Sprintf("%s %q ready=%v: %s (%s)", n.ID, n.Name, n.Ready, n.Message, n.Reason)
	if len(n.Orphans) > 0 {
		out += fmt.Sprintf(", %d orphans", len(n.Orphans))
	}
	if n.Key != "" {
		out += fmt.Sprintf(", a %s at %q with key %s", n.Role, n.Address, n.Key)
	}
	return out + "\n"
}

func showCount(limit *int64) string {
	if limit == nil {
		return model.NoLimit
	}
	return fmt.Sprint(*limit)
}

func showWorkspace(w *model.Workspace) string {
	name := "without a name"
	if w.Name != nil {
		name = fmt.Sprintf("%q", *w.Name)
	}
	out := fmt.Sprintf("%s %s, %s, plan %s, at most %s runs, changed at %d", w.ID, w.Slug, name, w.Plan,
		showCount(w.Limits.MaxConcurrentRuns), w.ModifyIndex)
	if w.IsDefault {
		out += ", default"
	}
	if w.IsArchived() {
		out += ", archived"
	}
	return out + "\n"
}

// restored returns a new store with the state of another.
func restored(t testing.TB, old *Store) *Store {
	t.Helper()
	s := New()
	if err := s.Restore(bytes.NewReader(snapshotOf(t, old))); err != nil {
		t.Fatal(err)
	}
	return s
}

func snapshotOf(t testing.TB, s *Store) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.Snapshot().Write(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// poke writes what no command writes: "switch ID WHAT" inverts a flag of a cluster, workspace
// or node.
func (w *world) poke(l *line) {
	v, id, what := w.store.View(), l.word(0), l.word(1)
	db := w.store.db.Load()
	txn := db.Begin()
	defer db.Commit(txn)
	switch what {
	case "cluster-kill-switch":
		c := *v.Cluster()
		c.KillSwitch = !c.KillSwitch
		clusters.Put(txn, &c)
	case "last-vni": // not a flag: switch NUMBER last-vni sets the counter
		c := *v.Cluster()
		c.VNICounter = uint64(number(w.t, id))
		clusters.Put(txn, &c)
	case "unmovable": // as after many failed moves
		for old := range v.NodeVolumes(id) {
			n := *old
			n.MoveFailure = &model.TransferFailure{At: w.clock, Count: 9}
			volumes.Put(txn, &n)
		}
	case "kill-switch":
		ws := *v.Workspace(id)
		ws.KillSwitch = !ws.KillSwitch
		workspaces.Put(txn, &ws)
	default:
		n := *v.Node(id)
		flag := map[string]*bool{"reachable": &n.Reachable, "cordoned": &n.Cordoned, "draining": &n.Draining}[what]
		*flag = !*flag
		nodes.Put(txn, &n)
	}
}

func collect[T any](seq iter.Seq[T]) []T { return slices.Collect(seq) }

// forked returns an independent store with the same rows. It's much cheaper than restored.
func forked(old *Store) *Store {
	s := New()
	s.db.Load().Commit(old.View().txn.Fork())
	return s
}
