package native

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"berth/api"
	"berth/model"
	"berth/model/process"
	"berth/model/redact"
	"berth/model/sealedenv"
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
	if err := openTemplateRequest(v, t); err != nil {
		return nil, err
	}

	existing := v.Template(t.Name)
	if replay == nil && existing != nil && !sameTemplate(v, *existing, *t) {
		return nil, model.Errorf(model.CodeExists, "template %q already exists", existing.Name).
			Advise("Choose another name, or overwrite it with --replace (PUT in the API)")
	}
	return writeTemplate(ctx, v, t)
}

// sameTemplate reports whether two templates are equal, ignoring the fields that berth sets itself.
func sameTemplate(v *api.View, x, y model.Template) bool {
	for _, t := range []*model.Template{&x, &y} {
		t.Env = v.SealEnv(sealedenv.Owner{}, t.Env)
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
	if err := openTemplateRequest(v, t); err != nil {
		return nil, err
	}
	return writeTemplate(ctx, v, t)
}

// openTemplateRequest puts the plaintext of all variables into t, which comes from a request. A client that has read the
// template has only the masks of its secret values, which stand for the stored values.
func openTemplateRequest(v *api.View, t *model.Template) error {
	var stored []process.EnvVar
	if existing := v.Template(t.Name); existing != nil {
		opened, err := openTemplate(v, existing)
		if err != nil {
			return err
		}
		stored = opened.Env
	}

	for i, sent := range t.Env {
		at := slices.IndexFunc(stored, func(e process.EnvVar) bool { return e.Name == sent.Name })
		if sealedenv.IsMasked(sent) && at >= 0 {
			t.Env[i].Value = stored[at].Value
			t.Env[i].Secret = stored[at].Secret
		}
	}

	env, err := v.OpenRequestEnv("" /* workspace */, t.Env)
	if err != nil {
		return err
	}
	t.Env = env
	return nil
}

// openTemplate returns a copy of a stored template with the plaintext of its variables, for rendering it.
func openTemplate(v *api.View, t *model.Template) (*model.Template, error) {
	env, err := sealedenv.Open(v.Service.Cluster, t.Env)
	if err != nil {
		return nil, fmt.Errorf("template %s: %w", t.Name, err)
	}

	opened := *t
	opened.Env = env
	return &opened, nil
}

// withSecretCredentials returns a template in which a string variable has the type secret if all it does is
// supply a credential, as in PASSWORD=${password}. Otherwise an instance would keep the value in plaintext among its
// template variables, next to the sealed environment.
func withSecretCredentials(t *model.Template) *model.Template {
	for i, variable := range t.Variables {
		isCredential := func(e process.EnvVar) bool {
			return e.Value == "${"+variable.Name+"}" && redact.IsSecretVariable(e.Name+"=")
		}
		alwaysFromUser := variable.Type == model.VarString && variable.Default == "" && len(variable.Options) == 0
		if !alwaysFromUser || !slices.ContainsFunc(t.Env, isCredential) {
			continue
		}

		promoted := *t
		promoted.Variables = slices.Clone(t.Variables)
		promoted.Variables[i].Type = model.VarSecret
		if promoted.Validate() == nil { // a secret isn't allowed in the command, for example
			t = &promoted
		}
	}
	return t
}

// presentTemplate returns a copy of a template for a response.
func presentTemplate(t *model.Template) *model.Template {
	shown := *t
	shown.Env = sealedenv.Masked(t.Env)
	return &shown
}

func writeTemplate(ctx context.Context, v *api.View, t *model.Template) (*model.Template, error) {
	t.Kind = cmp.Or(t.Kind, model.KindInteractive)
	if err := t.Validate(); err != nil {
		return nil, err // keep invalid templates out of the Raft log
	}

	t.Env = v.SealEnv(sealedenv.Owner{}, t.Env)
	if _, err := v.Propose(ctx, &state.PutTemplate{Template: *t}); err != nil {
		return nil, err
	}

	// If this request is a retry of an earlier one, the template may have been deleted in between.
	return presentTemplate(cmp.Or(v.Template(t.Name), t)), nil
}

func listTemplates(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Template], error) {
	name := func(t *model.Template) string { return t.Name }
	return api.PaginateCached(v, "templates", in, v.Templates(""), name, presentTemplate)
}

func getTemplate(_ context.Context, v *api.View, in *templateInput) (*model.Template, error) {
	if t := v.Template(in.Name); t != nil {
		return presentTemplate(t), nil
	}
	return nil, model.Errorf(model.CodeNotFound, "template %q not found", in.Name).
		Advise("To list templates: `berth template ls`")
}

func deleteTemplate(ctx context.Context, v *api.View, in *deleteTemplateInput) (*struct{}, error) {
	_, err := v.Propose(ctx, &state.DeleteTemplate{Name: in.Name})
	return nil, err
}

// findTemplate returns the template that a request's template.name field names, ready for rendering. An unknown name
// is a CodeInvalid error.
func findTemplate(v *api.View, name string) (*model.Template, error) {
	t, err := api.Find(v, func() *model.Template { return v.Template(name) })
	if err != nil {
		return nil, err
	}
	if t != nil {
		return openTemplate(v, t)
	}
	return nil, model.InvalidField("template.name", "template %q not found", name).
		Advise("To list templates: `berth template ls`")
}
