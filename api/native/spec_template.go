package native

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"time"

	"berth/api"
	"berth/model"
	"berth/state"
)

type templateInput struct {
	Name string `path:"name"`
	api.ReadOptions
}

type createTemplateInput struct{ Body model.Template }

type putTemplateInput struct {
	Name string `path:"name"`
	Body model.Template
}

type deleteTemplateInput struct {
	Name string `path:"name"`
}

func registerTemplates(r *api.Router) {
	api.AddObject(r, "POST /templates", "create-template", "Create a template", createTemplate, api.ReturnCreated)
	api.AddObject(r, "PUT /templates/{name}", "set-template",
		"Create or replace a template", putTemplate, api.Conditional)
	api.AddRoute(r, "GET /templates", "list-templates", "List templates, sorted by name", listTemplates)
	api.AddObject(r, "GET /templates/{name}", "get-template", "Get a template", getTemplate)
	api.AddRoute(r, "DELETE /templates/{name}", "delete-template",
		"Delete a template. Instances created from it aren't affected", deleteTemplate, api.Conditional)
}

// createTemplate creates a template. If an identical template already exists, it succeeds, so that clients can retry.
func createTemplate(ctx context.Context, v *api.View, in *createTemplateInput) (*model.Template, error) {
	// replay is non-nil if an earlier request had the same Idempotency-Key.
	replay, err := v.ReplayedResult(ctx)
	if err != nil {
		return nil, err
	}

	t := &in.Body
	t.Kind = cmp.Or(t.Kind, model.KindInteractive)
	existing := v.Template(t.Name)
	if replay == nil && existing != nil && !sameTemplate(*existing, *t) {
		return nil, model.Errorf(model.CodeExists, "template %q already exists", existing.Name).
			Advise("Choose another name, or overwrite it with --replace (PUT in the API)")
	}
	return writeTemplate(ctx, v, t)
}

// sameTemplate reports whether two templates are equal, ignoring the fields that berth sets itself.
func sameTemplate(x, y model.Template) bool {
	for _, t := range []*model.Template{&x, &y} {
		t.BuiltIn = false
		t.CreatedAt = time.Time{}
		t.UpdatedAt = time.Time{}
		t.ModifyIndex = 0
	}

	xJSON, err := json.Marshal(x)
	if err != nil {
		return false
	}
	yJSON, err := json.Marshal(y)
	if err != nil {
		return false
	}
	return bytes.Equal(xJSON, yJSON)
}

func putTemplate(ctx context.Context, v *api.View, in *putTemplateInput) (*model.Template, error) {
	t := &in.Body
	t.Name = cmp.Or(t.Name, in.Name)
	if t.Name != in.Name {
		return nil, model.InvalidField("name", "%q in the body doesn't match %q in the path", t.Name, in.Name)
	}
	return writeTemplate(ctx, v, t)
}

func writeTemplate(ctx context.Context, v *api.View, t *model.Template) (*model.Template, error) {
	t.Kind = cmp.Or(t.Kind, model.KindInteractive)
	if err := t.Validate(); err != nil {
		return nil, err // keep invalid templates out of the Raft log
	}
	if _, err := v.Propose(ctx, &state.PutTemplate{Template: *t}); err != nil {
		return nil, err
	}

	// If this request is a retry of an earlier one, the template may have been deleted in between.
	return cmp.Or(v.Template(t.Name), t), nil
}

func listTemplates(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Template], error) {
	return api.PaginateCached(v, "templates", in, v.Templates(""), func(t *model.Template) string { return t.Name })
}

func getTemplate(_ context.Context, v *api.View, in *templateInput) (*model.Template, error) {
	if t := v.Template(in.Name); t != nil {
		return t, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "template %q not found", in.Name).
		Advise("To list templates: `berth template ls`")
}

func deleteTemplate(ctx context.Context, v *api.View, in *deleteTemplateInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.DeleteTemplate{Name: in.Name})
	return nil, err
}

// findTemplate returns the template that a request's template.name field names. An unknown name is a CodeInvalid error.
func findTemplate(v *api.View, name string) (*model.Template, error) {
	t, err := api.Find(v, func() *model.Template { return v.Template(name) })
	if t != nil || err != nil {
		return t, err
	}
	return nil, model.InvalidField("template.name", "template %q not found", name).
		Advise("To list templates: `berth template ls`")
}
