package nodeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"berth/gpu"
	"berth/internal/words"
	"berth/model"
	"berth/model/oci"
	"berth/state"
)

// Assignments returns the work of the node. An epoch is a position in the cluster's history: incarnation and log index.
// If after is the epoch of the last sent view, Assignments waits for a change and returns only the changes. For any
// other epoch it returns the complete view at once.
func (s *Server) Assignments(ctx context.Context, after gpu.Epoch) (model.AssignmentView, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	complete := s.runs == nil || after != s.sent.At
	for {
		view := s.cluster.View()
		if view.Cluster() != nil {
			out, runs, err := s.buildView(ctx, view, complete || view.Epoch().Incarnation != after.Incarnation)
			if err != nil {
				return model.AssignmentView{}, err
			}
			if s.hasChanges(&out) {
				s.sent, s.runs = out, runs
				s.sent.Upsert, s.sent.Removed = nil, nil // the assignments hold secrets
				return out, nil
			}
		}
		// TopicWorkspaces is for a new cluster, whose first entry creates the default
		// workspace.
		if err := view.Wait(ctx, state.TopicRuns, state.TopicInstances, state.TopicMeters, state.TopicWorkspaces, state.TopicVolumes,
			state.TopicReaps, state.TopicDevices, state.TopicAuthorizedKeys, state.TopicNodes, state.TopicCluster, state.TopicImageNames); err != nil {
			return model.AssignmentView{}, fmt.Errorf("wait for assignments: %w", err)
		}
	}
}

func (s *Server) hasChanges(v *model.AssignmentView) bool {
	return v.Snapshot || len(v.Upsert) > 0 || len(v.Removed) > 0 || !reflect.DeepEqual(v.NodeOrders, s.sent.NodeOrders)
}

// buildView returns the assignments of the node, or only their changes since the last view, and all runs of the node.
func (s *Server) buildView(ctx context.Context, view state.View, complete bool) (model.AssignmentView, sentRuns, error) {
	out := model.AssignmentView{Cluster: view.Cluster().ID, At: view.Epoch(), Snapshot: complete,
		NodeOrders: view.NodeOrders(s.node)}
	out.ClusterVersion = view.Cluster().Version
	runs := sentRuns{}
	for run := range view.NodeRuns(s.node) {
		keys := ownersKeys(view, run)
		if sent, known := s.runs[run.ID]; !complete && known && sent == keys && lastChange(view, run) <= s.sent.At.Index {
			runs[run.ID] = keys
			continue
		}
		a, err := s.assignment(view, run)
		if err != nil {
			if err := s.failRun(ctx, run, err); err != nil {
				return out, nil, err
			}
			continue
		}
		runs[run.ID] = keys
		out.Upsert = append(out.Upsert, a)
	}
	if err := s.limitSize(ctx, &out, runs); err != nil {
		return out, nil, err
	}
	if !complete {
		for _, id := range slices.Sorted(maps.Keys(s.runs)) {
			if _, present := runs[id]; !present {
				out.Removed = append(out.Removed, id)
			}
		}
	}
	return out, runs, nil
}

// maxViewBytes limits the assignments of one view, as JSON. A node reads answers of at most 64 MiB.
const maxViewBytes = 48 << 20

// limitSize fails the runs with the largest assignments until the view fits into maxViewBytes. Otherwise the large
// commands, secrets or SSH keys of one user would prevent the node from reading any assignment.
func (s *Server) limitSize(ctx context.Context, out *model.AssignmentView, runs sentRuns) error {
	sizes, total := map[string]int{}, 0
	for i := range out.Upsert {
		a := &out.Upsert[i]
		text, err := json.Marshal(toWire(model.AssignmentView{Upsert: out.Upsert[i : i+1]}))
		if err != nil {
			return fmt.Errorf("assignment of run %s: %w", a.Run, err)
		}
		if total += len(text); !a.Phase.IsTerminal() {
			sizes[a.Run] = len(text)
		}
	}
	for total > maxViewBytes && len(sizes) > 0 {
		largest := slices.MaxFunc(out.Upsert, func(a, b model.Assignment) int { return cmp.Compare(sizes[a.Run], sizes[b.Run]) })
		message := fmt.Sprintf("command, environment, secrets and SSH keys of the run have %s, "+
			"and the node can't take so many large runs at a time: put large data into files",
			words.Bytes(sizes[largest.Run]))
		if err := s.reportFailure(ctx, model.RunReport{Run: largest.Run, Epoch: largest.Epoch, Reason: "assignment_too_large", Message: message}); err != nil {
			return err
		}
		total -= sizes[largest.Run]
		delete(sizes, largest.Run)
		delete(runs, largest.Run)
		out.Upsert = slices.DeleteFunc(out.Upsert, func(a model.Assignment) bool { return a.Run == largest.Run })
	}
	return nil
}

// ownersKeys returns the SSH keys of the owner of a run's instance; nil when there are none.
func ownersKeys(view state.View, run *model.Run) *model.AuthorizedKeys {
	if inst := view.Instance(run.Instance); inst != nil {
		return view.AuthorizedKeys(inst.Workspace, inst.Owner)
	}
	return nil
}

// lastChange returns the index of the last change to the assignment of a run.
func lastChange(view state.View, run *model.Run) uint64 {
	index := max(run.ModifyIndex, view.LeaseIndex(run.ID))
	if inst := view.Instance(run.Instance); inst != nil {
		index = max(index, inst.ModifyIndex)
	}
	return index
}

func (s *Server) assignment(view state.View, run *model.Run) (model.Assignment, error) {
	a := model.Assignment{
		Run: run.ID, Instance: run.Instance, Workspace: run.Workspace, Kind: run.Kind, Desired: run.Desired, StopReason: run.StopReason, StopMessage: run.StopMessage,
		Phase: run.Phase, Epoch: run.Epoch, Devices: run.Devices, Resources: run.Resources, Spec: run.Spec,
		Lease: hardLease(view, run), Unreleased: run.Unreleased, ImageScope: view.ImageScope(run), Gang: assignedGang(view, run), GangWait: run.GangWait,
	}
	if !canStart(run) { // the node needs command, environment and secrets only to create the container
		a.Spec.Entrypoint, a.Spec.Command, a.Spec.Env = nil, nil, nil
	}
	if keys := ownersKeys(view, run); keys != nil && !run.Phase.IsTerminal() {
		for i := range keys.Keys {
			a.AuthorizedKeys = append(a.AuthorizedKeys, keys.Keys[i].AuthorizedLine(keys.Keys[i].PublicKey))
		}
	}
	if run.RequiresLogin {
		a.Spec.Ports = unpublishPorts(run.Spec.Ports)
	}
	if run.ServesLauncher() { // the probe is for the command, which runs only in the launcher
		a.Spec.Probe = nil
	}
	a.IsIdle, a.Shortage = run.Warnings.Of(model.ReasonIdle) != nil, run.Shortage()
	a.Warnings, a.User = slices.Clone(run.Warnings), run.User
	if w := view.Workspace(run.Workspace); w != nil {
		a.WorkspaceName = w.Slug
	}
	if v := view.Volume(run.Volume); v != nil {
		a.Volume = &model.AssignedVolume{ID: v.ID, SizeMiB: v.SizeMiB, OnDisk: v.MayHaveData()}
	}
	inst := view.Instance(run.Instance)
	if inst == nil {
		return a, nil
	}
	a.Name, a.Owner = inst.Name, inst.Owner
	confineSSHKeys(&a, run, &inst.SSHKeyBounds)
	if inst.Warning != nil {
		a.Warnings = append(a.Warnings, *inst.Warning)
	}
	if !canStart(run) {
		return a, nil
	}
	err := cmp.Or(s.openSecrets(&a, inst, view), s.openLogin(&a, view))
	s.addGangSecret(&a, run)
	return a, err
}

// unpublishPorts returns ports that no node publishes. SSH ports are no exception, because any program can listen there.
func unpublishPorts(ports []model.Port) (closed []model.Port) {
	for _, p := range ports {
		if p.Publish = false; p.Protocol == "SSH" {
			p.Protocol = "TCP"
		}
		closed = append(closed, p)
	}
	return closed
}

// assignedGang returns what the node of a run learns about the other members; nil: the run has no network of a gang.
func assignedGang(view state.View, run *model.Run) *model.AssignedGang {
	if len(run.Members) == 0 {
		return nil
	}
	gang := &model.AssignedGang{Rank: run.Rank, HasLauncher: run.HasLauncher, RDMA: run.RDMA}
	if run.RDMA != "" {
		gang.WorkspaceNames = view.Workspace(run.Workspace).TrustedNames()
	}
	for _, m := range run.Members {
		gang.Members = append(gang.Members, model.AssignedMember{Name: m.Name, Node: m.NodeName, Address: m.Address, VNI: m.VNI})
	}
	return gang
}

// confineSSHKeys moves public keys with bounds from the environment of a run to the file authorized_keys. The file has
// options for the bounds, and can change while the container runs.
func confineSSHKeys(a *model.Assignment, run *model.Run, bounds *model.Bounds) {
	if bounds.IsEmpty() {
		return
	}
	publicKeys, others := run.Spec.SplitSSHKeys()
	for _, key := range publicKeys {
		a.AuthorizedKeys = append(a.AuthorizedKeys, bounds.AuthorizedLine(key))
	}
	if canStart(run) {
		a.Spec.Env = others
	}
}

// hardLease returns the unchanged lease of a run if the node must stop the run at the end of the lease; otherwise nil.
// A lease is the time that a run may live without contact to the cluster.
func hardLease(view state.View, run *model.Run) *model.Lease {
	if m := view.Meter(run.ID); m != nil && m.Lease != nil && m.Lease.IsDeadline {
		return m.Lease
	}
	return nil
}

// openSecrets adds the secrets of the template's variables, and the named secrets that the instance uses.
func (s *Server) openSecrets(a *model.Assignment, inst *model.Instance, view state.View) error {
	if len(inst.Secrets)+len(a.Spec.Secrets) == 0 {
		return nil
	}
	a.Secrets = map[string]model.Secret{}
	for name, sealed := range inst.Secrets {
		secret, err := s.cluster.Open(sealed)
		if err != nil {
			return fmt.Errorf("variable %s: %w", name, err)
		}
		a.Secrets[name] = secret
	}
	for _, r := range a.Spec.Secrets {
		found, err := view.Secret(inst, r.Name)
		if err != nil {
			return err
		}
		if a.Secrets[r.Key()], err = s.cluster.Open(found.Value); err != nil {
			return fmt.Errorf("secret %s: %w", r.Name, err)
		}
	}
	return nil
}

func (s *Server) openLogin(a *model.Assignment, view state.View) error {
	reference, err := oci.ParseReference(a.Spec.Image)
	if err != nil { // the node explains why the image can't be pulled
		return nil
	}
	r := view.Registry(reference.Registry())
	if r == nil {
		return nil
	}
	password, err := s.cluster.Open(r.Password)
	if err != nil {
		return fmt.Errorf("login to registry %s: %w", r.Host, err)
	}
	a.Login = &model.RegistryLogin{Host: r.Host, Username: r.Username, Password: password}
	return nil
}

// failRun ends a run with missing or unreadable secrets. The owner of the run sees why.
func (s *Server) failRun(ctx context.Context, run *model.Run, why error) error {
	reason, message := "secret_unreadable", why.Error()
	if missing, ok := errors.AsType[*model.Error](why); ok {
		reason, message = "secret_missing", missing.Message
	} else {
		s.log.Error("can't decrypt the secrets of a run", "run", run.ID, "error", why)
	}
	return s.reportFailure(ctx, model.RunReport{Run: run.ID, Epoch: run.Epoch, Reason: reason, Message: message})
}

// reportFailure reports in the name of the node that a run has failed.
func (s *Server) reportFailure(ctx context.Context, r model.RunReport) error {
	node := s.cluster.View().Node(s.node)
	if node == nil {
		return fmt.Errorf("run %s: %s", r.Run, r.Message)
	}
	r.Phase = model.PhaseFailed
	return s.Report(ctx, model.Report{Node: s.node, Stamp: node.Stamp, Runs: []model.RunReport{r}})
}
