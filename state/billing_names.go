package state

import (
	"time"

	"berth/model"
	"berth/state/billing"
	"berth/state/memdb"
)

// Costs are kept forever, under the IDs of their workspace and project, so their names must outlive them too. A deleted
// workspace keeps its row.

// deletedProject is what remains of a deleted project that has costs.
type deletedProject struct {
	ID        string    `cbor:"1,keyasint"`
	Title     string    `cbor:"2,keyasint"`
	DeletedAt time.Time `cbor:"3,keyasint"`
}

// SinceVersion implements gate.Versioned.
func (*deletedProject) SinceVersion() uint64 { return 2 }

var deletedProjects = memdb.NewTable("deleted_projects", func(p *deletedProject) []byte { return memdb.Key(p.ID) })

// keepProjectNames stores the titles of projects that are about to be deleted from one workspace. It skips those that
// can't appear in a usage report, so that nobody can fill the state by creating and deleting projects.
func (t workspaceRules) keepProjectNames(workspace string, deleted ...*model.Project) {
	hasCosts := map[string]bool{}
	for u := range billing.UsageSums.Scan(t, "id", workspace) {
		hasCosts[u.Project] = true
	}

	for _, p := range deleted {
		// The costs of a run that's still stopping may not have been added up yet.
		for range runs.Scan(t, "project", p.ID) {
			hasCosts[p.ID] = true
			break
		}
		if hasCosts[p.ID] {
			deletedProjects.Put(t, &deletedProject{ID: p.ID, Title: p.Title, DeletedAt: t.at})
		}
	}
}

// WorkspaceNameInUsage returns what a usage report calls a workspace, or "" if id is empty.
func (v View) WorkspaceNameInUsage(id string) string {
	w := v.Workspace(id)
	switch {
	case w == nil:
		return id
	case !w.DeletedAt.IsZero():
		return markDeleted(w.Slug, w.DeletedAt)
	}
	return w.Slug
}

// ProjectNameInUsage returns what a usage report calls a project, or "" if id is empty.
func (v View) ProjectNameInUsage(id string) string {
	if id == "" {
		return ""
	}
	if p := v.Project(id); p != nil {
		return p.Title
	}
	if p := deletedProjects.Get(v, "id", id); p != nil {
		return markDeleted(p.Title, p.DeletedAt)
	}
	return id + " (deleted)" // by a version that didn't keep titles
}

// markDeleted adds the UTC day of a deletion to a name, which may have been used again since.
func markDeleted(name string, at time.Time) string {
	return name + " (deleted " + model.DayOf(at).String() + ")"
}
