package state

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"berth/model"
)

// buildNode returns a command about nodes, tokens or keys; nil for other verbs.
func (l *line) buildNode() Command {
	id := l.word(0)
	switch l.words[0] {
	case "token":
		return &CreateToken{ID: id, Role: l.get("role", model.NodeWorker), Hash: strings.TrimPrefix(l.get("hash", "hash-"+id), "none"),
			Uses: int(l.number("uses", 0)), TTLSeconds: l.number("ttl", 0), Labels: l.labels(), NoRuns: l.has("no-runs")}
	case "set-node":
		c := &UpdateNode{Node: id, SetLabels: l.labels(), RemoveLabels: l.all("remove")}
		if runs := l.get("runs", ""); runs != "" {
			c.NoRuns = new(runs == "off")
		}
		return c
	case "set-pools":
		return &UpdateWorkspace{ID: id, Pools: new(l.words[2:])}
	case "revoke":
		return &RevokeToken{ID: id}
	case "admit": // the default secret and key are the valid ones
		token := l.get("token", "t1")
		return &AdmitNode{Token: token, Secret: l.get("secret", "hash-"+token), Node: id, Name: l.get("name", "host-"+id),
			Role: l.get("role", model.NodeWorker), Address: l.get("address", ""), Key: l.get("key", "key-"+id),
			From: l.get("from", "")}
	case "issue": // creates an API key
		return &CreateKey{ID: id, Kind: model.KeyKind(l.word(1)), Hash: strings.TrimPrefix(l.get("hash", "hash-"+id), "none"), User: l.get("user", ""),
			Workspace: l.get("workspace", ""), TTLSeconds: l.number("ttl", 0), AllowedIPs: l.all("from"), ReadOnly: l.has("read-only"), Service: l.has("service"),
			ServicesOnly: l.has("services-only")}
	case "rotate":
		return &RotateKey{ID: id, Hash: l.get("hash", "other")}
	case "revoke-key":
		return &RevokeKey{ID: id, KeepIssued: l.has("keep-issued")}
	case "use":
		return &NoteKeyUse{Used: map[string]int64{id: l.number("at", 0)}}
	case "cordon", "uncordon":
		return &CordonNode{Node: id, On: l.words[0] == "cordon"}
	case "drain":
		return &DrainNode{Node: id, Seconds: l.number("for", 0)}
	case "undrain":
		return &DrainNode{Node: id, Off: true}
	case "reset-key":
		return &ResetNodeKey{Node: id}
	case "fence":
		return &FenceNode{Node: id}
	case "remove":
		return &RemoveNode{Node: id, LoseVolumes: l.has("lose-volumes")}
	case "reap":
		return &ReapOrphan{Node: id, Container: l.word(1)}
	case "evict":
		return &EvictRuns{Runs: l.words[1:]}
	case "adopt":
		return &AdoptOrphan{Node: id, Container: l.word(1)}
	case "identify":
		return &IdentifyNode{Node: id, Name: l.get("name", ""), Role: l.get("role", model.NodeServer), Address: l.get("address", ""),
			Key: l.get("key", "")}
	}
	return nil
}

// labels parses each label=KEY:VALUE; nil: the line has no labels.
func (l *line) labels() (labels map[string]string) {
	for _, pair := range l.all("label") {
		if labels == nil {
			labels = map[string]string{}
		}
		key, value, _ := strings.Cut(pair, ":")
		labels[key] = value
	}
	return labels
}

// parseOrphan parses container:GPU,GPU or, for a container of this cluster,
// container@epoch/instance/volume:GPU:milli. started is the start time of the process; 0: the
// container doesn't run.
func (w *world) parseOrphan(l *line, v string, started int64) model.Orphan {
	who, what, _ := strings.Cut(v, ":")
	gpus, milli, _ := strings.Cut(what, ":")
	o := model.Orphan{Reason: "unknown", Milli: int(number(l.t, cmp.Or(milli, "1000")))}
	if gpus != "" {
		o.Devices = strings.Split(gpus, ",")
	}
	who, inst, of := strings.Cut(who, "/")
	o.Container, o.Epoch = w.epochOf(who)
	if of {
		o.Cluster, o.Reason = w.store.View().Cluster().ID, "earlier_incarnation"
		o.Instance, o.Volume, _ = strings.Cut(inst, "/")
	}
	if started > 0 {
		o.Started = model.BootTimestamp{BootID: w.boots[l.word(0)].BootID, BoottimeMS: 1000 * started}
	}
	return o
}

func showToken(j *model.JoinToken, now time.Time) string {
	out := fmt.Sprintf("%s of %s for a %s: %s, %d left until %s, used by %s\n", j.ID, j.CreatedBy, j.Role, j.Status(now), j.UsesLeft,
		j.ExpiresAt.Format(time.RFC3339), cmp.Or(strings.Join(j.Nodes, ", "), "nobody"))
	for _, h := range j.Hosts {
		out += "    " + h.String() + "\n"
	}
	return out
}

func showKey(k *model.Key, now time.Time) string {
	used := "never"
	if !k.LastUsedAt.IsZero() {
		used = k.LastUsedAt.Format(time.RFC3339)
	}
	limits := ""
	if len(k.AllowedIPs) > 0 {
		limits = " from " + strings.Join(k.AllowedIPs, ", ")
	}
	if k.ReadOnly {
		limits += ", read only"
	}
	return fmt.Sprintf("%s %s %s of %s in %s%s, used %s\n", k.ID, k.Status(now), k.Kind, k.User, cmp.Or(k.Workspace, "all"), limits, used)
}

// showFaults prints the messages of the instances on faulty GPUs, and the leader's plan of evictions.
func showFaults(v View, stuck string) (out string) {
	canMove := func(r *model.Run) bool { return r.ID != stuck }
	for w := range v.Workspaces("") {
		for inst := range v.Instances(w.ID, "") {
			if message := cmp.Or(v.GPUDrainMessage(inst), v.GPUFaultMessage(inst, v.At(), canMove)); message != "" {
				out += fmt.Sprintf("%s: %s\n", inst.Name, message)
			}
		}
	}
	plan := v.PlanEvictions(v.At(), canMove)
	out += fmt.Sprintf("evict now: %v", plan.Now)
	if plan.Waiting > 0 {
		out += fmt.Sprintf(", %d wait until %s", plan.Waiting, plan.Next.Format(time.RFC3339))
	}
	return out + "\n"
}

// showOutlook prints the message and the runs that users see for each node.
func showOutlook(v View) (out string) {
	for n := range v.Nodes() {
		shown := v.DescribeNode(n)
		out += fmt.Sprintf("%s: %s\n", n.Name, cmp.Or(shown.RunsMessage, "nothing"))
		for _, r := range shown.Runs {
			out += fmt.Sprintf("    run %s of %s, %s", r.Run, r.Name, r.Phase)
			if !r.EndsAt.IsZero() {
				out += ", ends at " + r.EndsAt.Format(time.RFC3339)
			}
			out += "\n"
		}
	}
	return out
}

// showOffers prints the accepted resources of a node besides GPUs, and the hardware that waits for acceptance.
func showOffers(n *model.Node) string {
	f := &n.Facts
	out := fmt.Sprintf("cpu %d, memory %d, storage %d, sharing %q, on fault %q\n", f.CPUMilli, f.MemoryMiB, f.StorageMiB, f.Sharing, f.OnFault)
	for _, s := range n.Shares {
		out += fmt.Sprintf("share %s for %v\n", s.Name, s.Workspaces)
	}
	if w := n.WaitingHardware(); w != nil {
		out += fmt.Sprintf("waiting since %d:\n    %s\n", w.Index, strings.Join(w.Items, "\n    "))
	}
	return out
}

func (l *line) servedPorts() (ports []model.Port) {
	for _, number := range l.args["serve"] {
		ports = append(ports, model.Port{Name: number, Number: number, Protocol: "HTTP"})
	}
	return ports
}
