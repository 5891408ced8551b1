package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"

	"berth/internal/words"
	"berth/model"
	"berth/state/memdb"
)

// projects holds all projects. A project is a named group of instances within a workspace.
var projects = &memdb.Table[model.Project]{
	Name: "projects",
	Indexes: []memdb.Index[model.Project]{
		{Name: "id", Key: func(p *model.Project) []byte { return memdb.Key(p.ID) }},
		{Name: "workspace", Key: func(p *model.Project) []byte { return memdb.Key(p.Workspace, p.ID) }},
	},
}

// CreateProject creates a project. Any member of the workspace can do this, since a project only groups instances.
type CreateProject struct {
	ID          string          `cbor:"1,keyasint"`
	Workspace   string          `cbor:"2,keyasint"`
	Title       string          `cbor:"3,keyasint"`
	Description *string         `cbor:"4,keyasint,omitempty"`
	Icon        *string         `cbor:"5,keyasint,omitempty"`
	Status      string          `cbor:"6,keyasint,omitempty"` // defaults to model.ProjectActive
	Settings    json.RawMessage `cbor:"7,keyasint,omitempty"`
	LeadType    *string         `cbor:"8,keyasint,omitempty"`
	LeadID      *string         `cbor:"9,keyasint,omitempty"`
}

func (c *CreateProject) apply(t *entryTx) error {
	w, err := t.requireMember(c.Workspace)
	if err != nil {
		return err
	}
	if w.IsArchived() {
		return model.Errorf(model.CodeConflict, "can't create project: workspace %s is archived", w.Slug)
	}
	if err := checkNewID("project", c.ID, projects.Get(t, "id", c.ID)); err != nil {
		return err
	}

	p := &model.Project{
		ID:          c.ID,
		Workspace:   w.ID,
		Title:       c.Title,
		Description: c.Description,
		Icon:        c.Icon,
		Status:      cmp.Or(c.Status, model.ProjectActive),
		Settings:    c.Settings,
		CreatedAt:   t.at,
		LeadType:    c.LeadType,
		LeadID:      c.LeadID,
	}
	return t.workspaces.putProject(p, "created")
}

// UpdateProject changes a project. Fields that are nil are left unchanged.
type UpdateProject struct {
	ID          string          `cbor:"1,keyasint"`
	Title       *string         `cbor:"2,keyasint,omitempty"`
	Description *string         `cbor:"3,keyasint,omitempty"`
	Icon        *string         `cbor:"4,keyasint,omitempty"`
	Status      *string         `cbor:"5,keyasint,omitempty"`
	Settings    json.RawMessage `cbor:"6,keyasint,omitempty"` // replaces all existing settings
	LeadType    *string         `cbor:"8,keyasint,omitempty"`
	LeadID      *string         `cbor:"9,keyasint,omitempty"`
}

func (c *UpdateProject) apply(t *entryTx) error {
	old, err := t.workspaces.requireProject(c.ID)
	if err != nil {
		return err
	}

	p := *old
	if c.Title != nil {
		p.Title = *c.Title
	}
	if c.Status != nil {
		p.Status = *c.Status
	}
	p.Description = cmp.Or(c.Description, p.Description)
	p.Icon = cmp.Or(c.Icon, p.Icon)
	p.LeadType = cmp.Or(c.LeadType, p.LeadType)
	p.LeadID = cmp.Or(c.LeadID, p.LeadID)
	if c.Settings != nil {
		p.Settings = c.Settings
	}
	return t.workspaces.putProject(&p, "updated")
}

// DeleteProject deletes a project that has no instances. Its usage records are kept under the project's ID.
type DeleteProject struct {
	ID string `cbor:"1,keyasint"`
	// KeepsName keeps the project's title for usage reports. The leader sets it.
	KeepsName bool `cbor:"2,keyasint,omitempty" since:"2,optional"`
}

func (c *DeleteProject) apply(t *entryTx) error {
	old, err := t.workspaces.requireProject(c.ID)
	if err != nil {
		return err
	}

	// Count the project's instances. A job with several parts (an array's tasks or a gang's ranks) counts only once.
	inProject := func(inst *model.Instance) bool {
		return inst.Project == old.ID && !inst.IsPart() && inst.Desired != model.DesiredDeleted
	}
	candidates := memdb.ScanMentioning(instances, t, []string{old.ID}, "workspace", old.Workspace)
	if n := memdb.Count(candidates, inProject); n > 0 {
		return model.Errorf(model.CodeConflict, "project %s still has %s", old.Title, words.Count(n, "instance")).
			Advise("Delete the project's instances first")
	}

	if c.KeepsName {
		t.workspaces.keepProjectNames(old.Workspace, old)
	}
	projects.Delete(t, old)
	t.result.Object = old.ID
	t.workspaces.addProjectEvent(old, "deleted")
	return nil
}

// requireProject returns a project that the caller is allowed to change. Callers without access get the same error as
// for an unknown ID.
func (t workspaceRules) requireProject(id string) (*model.Project, error) {
	p := projects.Get(t, "id", id)
	if p == nil || !t.isMemberOf(p.Workspace) {
		return nil, model.Errorf(model.CodeNotFound, "project %.40q not found", id).
			Advise("To list projects: `berth project ls`")
	}
	return p, nil
}

// putProject validates and stores p, and adds an event. verb is "created" or "updated".
func (t workspaceRules) putProject(p *model.Project, verb string) error {
	if err := p.Validate(); err != nil {
		return err
	}

	p.UpdatedAt = t.at
	p.ModifyIndex = t.index
	projects.Put(t, p)
	t.result.Object = p.ID
	t.addProjectEvent(p, verb)
	return nil
}

func (t workspaceRules) addProjectEvent(p *model.Project, verb string) {
	t.addEventOf("project."+verb, p, "", fmt.Sprintf("project %s %s by %s", p.Title, verb, t.env.Principal))
}

// Project returns the project with the given ID, or nil if there is none.
func (v View) Project(id string) *model.Project { return projects.Get(v.txn, "id", id) }

// Projects returns a workspace's projects in order of creation.
func (v View) Projects(workspaceID string) iter.Seq[*model.Project] {
	return projects.Scan(v.txn, "workspace", workspaceID)
}

// ProjectStats counts a project's runs by phase.
func (v View) ProjectStats(p *model.Project) *model.ProjectStats {
	s := &model.ProjectStats{ByStatus: map[string]int{}}
	for r := range runs.Scan(v, "project", p.ID) {
		s.Total++
		s.ByStatus[string(r.Phase)]++
	}
	return s
}
