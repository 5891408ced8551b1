package state

import (
	"iter"
	"slices"
	"strings"
	"time"

	"berth/gpu"
	"berth/model"
	"berth/state/memdb"
)

// View is the read-only state at one log index. A view needs no lock and never changes. The returned rows are shared:
// don't change them. A method for one row returns nil if there is none.
type View struct {
	txn *memdb.Txn
	db  *database
}

// View returns the present state.
func (s *Store) View() View {
	db := s.db.Load()
	return View{txn: db.Read(), db: db}
}

// Tables makes a View a memdb.Reader.
func (v View) Tables() *memdb.Txn { return v.txn }

// Index returns the index of the last entry.
func (v View) Index() uint64 { return positionOf(v.txn).Index }

// At returns the time of the last entry. Only ResetClock sets it back.
func (v View) At() time.Time {
	if at := positionOf(v.txn).At; at != 0 {
		return time.UnixMicro(at).UTC()
	}
	return time.Time{}
}

// WithTime returns a view whose time has advanced to now. In a quiet cluster, the last entry can be hours old.
func (v View) WithTime(now time.Time) View {
	p, txn := positionOf(v.txn), v.txn.Fork()
	p.At = v.effectiveTime(now).UnixMicro()
	meta.Put(txn, &p)
	return View{txn: txn, db: v.db}
}

// Epoch returns the index of the last entry with the incarnation, a number that rises with each restore or recovery of
// the cluster.
func (v View) Epoch() gpu.Epoch {
	e := gpu.Epoch{Index: v.Index()}
	if c := v.Cluster(); c != nil {
		e.Incarnation = c.Incarnation
	}
	return e
}

// Cluster returns the settings of the cluster; nil before the first entry.
func (v View) Cluster() *model.Cluster { return clusters.Get(v.txn, "id", "cluster") }

func (v View) Workspace(id string) *model.Workspace { return workspaces.Get(v.txn, "id", id) }

func (v View) WorkspaceBySlug(slug string) *model.Workspace {
	return workspaces.Get(v.txn, "slug", slug)
}

// DefaultWorkspace returns the default workspace; nil before the first entry.
func (v View) DefaultWorkspace() *model.Workspace {
	return workspaces.Get(v.txn, "default", "default")
}

// Workspaces returns the workspaces from an id on, in the order of their creation.
func (v View) Workspaces(from string) iter.Seq[*model.Workspace] {
	return workspaces.ScanFrom(v.txn, "id", from)
}

func (v View) Member(workspaceID, user string) *model.Member {
	return members.Get(v.txn, "id", workspaceID, user)
}

func (v View) Template(name string) *model.Template { return templates.Get(v.txn, "id", name) }

// Templates returns the templates from a name on, by name.
func (v View) Templates(from string) iter.Seq[*model.Template] {
	return templates.ScanFrom(v.txn, "id", from)
}

func (v View) Instance(id string) *model.Instance { return instances.Get(v.txn, "id", id) }

// Instances returns the instances of a workspace from an id on, by id.
func (v View) Instances(workspaceID, from string) iter.Seq[*model.Instance] {
	return takeWhile(instances.ScanFrom(v.txn, "workspace", workspaceID, from),
		func(i *model.Instance) bool { return i.Workspace == workspaceID })
}

// InstancesBesideQueue returns the instances of a workspace by id, without pending and ended jobs. Of the ended jobs, it has
// only the few members of arrays whose rows aren't deleted yet.
func (v View) InstancesBesideQueue(workspaceID string) iter.Seq[*model.Instance] {
	return instances.Scan(v.txn, "unended", workspaceID, "")
}

// PendingJobs returns the jobs of a workspace that wait or are starting, the newest first.
func (v View) PendingJobs(workspaceID string) iter.Seq[*model.Instance] {
	return instances.ScanBackward(v.txn, "unended", workspaceID, string(model.StatusPending))
}

// NewestInstances returns the instances of a workspace, the newest first. With a text, it returns only the undeleted
// instances whose name contains the text: first those with this name, then the others in the reverse order of their names.
func (v View) NewestInstances(workspaceID, text string) iter.Seq[*model.Instance] {
	if text != "" {
		return func(yield func(*model.Instance) bool) {
			for exact := range instances.Scan(v.txn, "name", workspaceID, text) {
				if !yield(exact) {
					return
				}
			}
			memdb.Filter(instances.Search(v.txn, "name", text, workspaceID), func(i *model.Instance) bool { return i.Name != text })(yield)
		}
	}
	return instances.ScanBackward(v.txn, "workspace", workspaceID)
}

// WarnedInstances returns the instances whose deletion at the end of their lifetime is announced.
func (v View) WarnedInstances() iter.Seq[*model.Instance] {
	due := takeWhile(instances.Scan(v.txn, "due"), func(i *model.Instance) bool { return !instanceDueAt(i).After(v.At().Add(endWarning)) })
	return memdb.Filter(due, func(i *model.Instance) bool { return i.Warning != nil })
}

func (v View) Run(id string) *model.Run { return runs.Get(v.txn, "id", id) }

// Runs returns the runs of a workspace from an id on, by id.
func (v View) Runs(workspaceID, from string) iter.Seq[*model.Run] {
	return takeWhile(runs.ScanFrom(v.txn, "workspace", workspaceID, from),
		func(r *model.Run) bool { return r.Workspace == workspaceID })
}

// InstanceRuns returns all runs of an instance or a whole gang, the oldest first. InstanceRuns follows the links in
// Run.Replaces, so the table runs needs no index by instance.
func (v View) InstanceRuns(id string) iter.Seq[*model.Run] {
	var all []*model.Run
	if _, _, isTask := model.SplitTaskRef(id); isTask {
		return runs.Scan(v.txn, "task", id)
	}
	if gang := findGang(v.txn, id); gang != nil {
		for _, m := range gang.GangRanks {
			all = slices.AppendSeq(all, v.InstanceRuns(m.ID))
		}
		return slices.Values(slices.SortedFunc(slices.Values(all), func(a, b *model.Run) int { return strings.Compare(a.ID, b.ID) }))
	}
	if inst := v.Instance(id); inst != nil {
		for run := v.Run(inst.Run); run != nil; run = v.Run(run.Replaces) {
			all = append(all, run)
		}
	}
	slices.Reverse(all)
	return slices.Values(all)
}

// AllRuns returns all runs of the cluster, also ended ones.
func (v View) AllRuns() iter.Seq[*model.Run] { return runs.Scan(v.txn, "id") }

// RunsWrittenSince returns the runs that differ from those of an earlier view, without reading the others. For the zero
// View, these are all runs.
func (v View) RunsWrittenSince(earlier View) iter.Seq[*model.Run] {
	if earlier.txn == nil {
		return v.AllRuns()
	}
	return runs.WrittenSince(v, earlier)
}

// TroubledRuns returns the runs that have ended since a time, and have failed to start or have lived beyond their paid time.
func (v View) TroubledRuns(since time.Time) iter.Seq[*model.Run] {
	return runs.ScanFrom(v.txn, "troubled", dueKey(since, ""))
}

// ExternalRuns returns the runs of a workspace that run outside of the cluster, by id.
func (v View) ExternalRuns(workspaceID string) iter.Seq[*model.Run] {
	return runs.Scan(v.txn, "external", workspaceID)
}

// NewestRuns returns the runs of a workspace, the newest first.
func (v View) NewestRuns(workspaceID string) iter.Seq[*model.Run] {
	return runs.ScanBackward(v.txn, "workspace", workspaceID)
}

// PendingRuns returns the runs that wait for a node, the oldest first. Runs that wait for dependencies aren't among them.
func (v View) PendingRuns() iter.Seq[*model.Run] { return runs.Scan(v.txn, "pending") }

// ActiveRuns returns the runs of a workspace that count against its limit on concurrent runs.
func (v View) ActiveRuns(workspaceID string) iter.Seq[*model.Run] {
	return runs.Scan(v.txn, "live", workspaceID, RunsActive)
}

// NodeRuns returns the runs that the agent of a node must know: active runs, and ended runs
// with unreleased devices.
func (v View) NodeRuns(node string) iter.Seq[*model.Run] {
	return runs.Scan(v.txn, "node", node)
}

func (v View) Node(id string) *model.Node { return nodes.Get(v.txn, "id", id) }

// Nodes returns all nodes by id.
func (v View) Nodes() iter.Seq[*model.Node] { return nodes.Scan(v.txn, "id") }

func (v View) Device(uuid string) *gpu.Device { return devices.Get(v.txn, "id", uuid) }

// Devices returns all devices by UUID.
func (v View) Devices() iter.Seq[*gpu.Device] { return devices.Scan(v.txn, "id") }

// NodeDevices returns the devices of a node.
func (v View) NodeDevices(node string) iter.Seq[*gpu.Device] {
	return devices.Scan(v.txn, "node", node)
}

// LogIndex returns the index of the last entry in the Raft log. View.Index is higher after a
// snapshot of a longer log was restored.
func (v View) LogIndex() uint64 { return positionOf(v.txn).logIndex() }
