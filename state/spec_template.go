package state

import (
	"bytes"
	"iter"
	"time"

	"berth/model"
	"berth/state/memdb"
)

// templates holds the instance templates, which are shared by all workspaces.
var templates = memdb.NewTable("templates", func(t *model.Template) []byte { return memdb.Key(t.Name) })

// PutTemplate creates or replaces a template. Existing instances don't change.
type PutTemplate struct {
	Template model.Template `cbor:"1,keyasint"`
}

func (c *PutTemplate) apply(t *entryTx) error {
	if err := c.Template.Validate(); err != nil {
		return err
	}
	if old := templates.Get(t, "id", c.Template.Name); old != nil && old.BuiltIn {
		return model.Errorf(model.CodeConflict, "can't replace built-in template %q", old.Name).
			Advise("Choose a different name")
	}

	const builtIn = false
	t.putTemplate(&c.Template, builtIn)
	t.result.Object = c.Template.Name
	t.addEvent(model.Event{
		Type:    "template.updated",
		Object:  c.Template.Name,
		Message: "template " + c.Template.Name + " saved",
	})
	return nil
}

// putTemplate stores a copy of a template. When it replaces an existing template, the creation time is preserved.
func (t *entryTx) putTemplate(from *model.Template, builtIn bool) {
	stored := *from
	stored.BuiltIn = builtIn
	stored.CreatedAt = t.at
	stored.UpdatedAt = t.at
	stored.ModifyIndex = t.index
	if old := templates.Get(t, "id", stored.Name); old != nil {
		stored.CreatedAt = old.CreatedAt
	}
	templates.Put(t, &stored)
}

// DeleteTemplate deletes a template. Instances that were created from it aren't affected.
type DeleteTemplate struct {
	Name string `cbor:"1,keyasint"`
}

func (c *DeleteTemplate) apply(t *entryTx) error {
	old := templates.Get(t, "id", c.Name)
	switch {
	case old == nil:
		return model.Errorf(model.CodeNotFound, "template %q not found", c.Name)
	case old.BuiltIn:
		return model.Errorf(model.CodeConflict, "can't delete built-in template %q", c.Name)
	}

	templates.Delete(t, old)
	t.result.Object = c.Name
	t.addEvent(model.Event{Type: "template.deleted", Object: c.Name, Message: "template " + c.Name + " deleted"})
	return nil
}

// InstallTemplates installs or updates built-in templates. The leader proposes this command when a built-in template is
// missing or has changed. A custom template with the same name is left in place.
type InstallTemplates struct {
	Templates []model.Template `cbor:"1,keyasint"`
}

func (c *InstallTemplates) apply(t *entryTx) error {
	for i := range c.Templates {
		n := &c.Templates[i]
		if err := n.Validate(); err != nil {
			return err
		}

		old := templates.Get(t, "id", n.Name)
		switch {
		case old != nil && !old.BuiltIn:
			t.addEvent(model.Event{
				Type:    "template.kept",
				Object:  n.Name,
				Reason:  "name_taken",
				Message: "custom template " + n.Name + " overrides the built-in one. Delete it to install the built-in template",
			})
		case old != nil && SameTemplate(old, n):
			// The template is already up to date.
		default:
			const builtIn = true
			t.putTemplate(n, builtIn)
			t.addEvent(model.Event{
				Type:    "template.installed",
				Object:  n.Name,
				Message: "built-in template " + n.Name + " installed",
			})
		}
	}
	return nil
}

// SameTemplate reports whether two templates have the same content, ignoring when they were written and whether they
// are built in.
func SameTemplate(a, b *model.Template) bool {
	content := func(t model.Template) []byte {
		t.BuiltIn = false
		t.CreatedAt = time.Time{}
		t.UpdatedAt = time.Time{}
		t.ModifyIndex = 0
		return must(memdb.Marshal(t))
	}
	return bytes.Equal(content(*a), content(*b))
}

// Template returns the named template, or nil if there is none.
func (v View) Template(name string) *model.Template { return templates.Get(v.txn, "id", name) }

// Templates returns the templates in name order, starting at the name from.
func (v View) Templates(from string) iter.Seq[*model.Template] {
	return templates.ScanFrom(v.txn, "id", from)
}
