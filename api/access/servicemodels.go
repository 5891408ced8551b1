package access

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"

	"berth/model"
	"berth/state"
)

// Below model.ModelsPath, all of a workspace's services look like one OpenAI-compatible server. berth lists the models
// itself, and sends every other request to the service that has the model.

// modelLists holds the paths at which OpenAI's and Ollama's APIs list models. One response suits the clients of both.
var modelLists = []string{model.ModelListPath, "/api/tags"}

// serveModels lists models, or routes a POST by the model that its body names. It changes neither path nor body.
func (g *Gate) serveModels(w http.ResponseWriter, r *http.Request, workspace *model.Workspace) error {
	// The list's path can be followed by the name of one model.
	rest, inList := strings.CutPrefix(r.URL.Path+"/", model.ModelListPath+"/")
	if inList && r.Method == http.MethodGet {
		services := g.newRouter(g.api.Cluster.View(), callerOf(r), workspace.ID).Services()
		return writeModels(w, strings.TrimSuffix(rest, "/"), services...)
	}

	if r.Method != http.MethodPost {
		return model.Errorf(model.CodeNotFound, "can't route a %s request by model", r.Method).
			Advise("Send it to %s/NAME%.200s. To list models: GET %s",
				model.ServicesPath, r.URL.Path, model.ModelsPath+model.ModelListPath)
	}

	name, err := g.readModelName(w, r)
	if err != nil {
		return err
	}

	inst, err := g.findService(r, workspace, name, state.ServiceRouter.ByModel)
	if err != nil {
		return err
	}
	if inst == nil {
		services := g.newRouter(g.api.Cluster.View(), callerOf(r), workspace.ID).Services()
		return unknownModelError(name, listModels(services))
	}
	return g.enterService(w, r, inst, model.ModelsPath)
}

// readModelName returns the field "model" of a request's body, which stays available for the service to read.
func (g *Gate) readModelName(w http.ResponseWriter, r *http.Request) (string, error) {
	encoding := r.Header.Get("Content-Encoding")
	if encoding != "" && encoding != "identity" {
		err := model.Errorf(model.CodeMalformed, "can't find the model in a compressed body").
			Advise("Send it uncompressed, or to %s/NAME%.200s", model.ServicesPath, r.URL.Path)
		return "", &FinalError{Status: http.StatusUnsupportedMediaType, Err: err}
	}

	body, err := g.bodies.read(w, r)
	if err != nil {
		return "", err
	}

	name, err := parseModelName(r.Header.Get("Content-Type"), body)
	if err != nil {
		return "", model.Errorf(model.CodeMalformed,
			`request body must be a JSON object or a multipart form with a "model" field: %v`, err)
	}
	if name == "" {
		return "", model.Errorf(model.CodeMalformed, `request has no "model" field`).
			Advise("Add one, or send the request to %s/NAME%.200s", model.ServicesPath, r.URL.Path)
	}
	return name, nil
}

// parseModelName returns the field "model" of a multipart form or a JSON object, or "" if there is no such field.
func parseModelName(contentType string, body []byte) (string, error) {
	// A body with a missing or invalid content type is read as JSON.
	mediaType, params, _ := mime.ParseMediaType(contentType)
	if mediaType == "multipart/form-data" {
		form := multipart.NewReader(bytes.NewReader(body), params["boundary"])
		return formValue(form, "model"), nil
	}

	var fields struct {
		Model string `json:"model"`
	}
	err := json.Unmarshal(body, &fields)
	return fields.Model, err
}

// formValue returns the start of a form's field, or "" if the form ends or breaks off before that field.
func formValue(form *multipart.Reader, name string) string {
	for {
		part, err := form.NextPart()
		if err != nil {
			return ""
		}

		if part.FormName() == name {
			value, _ := io.ReadAll(io.LimitReader(part, model.MaxText)) // a truncated name is an unknown model
			return string(value)
		}
	}
}

// listedModel is a model, and the service that receives the caller's requests for it.
type listedModel struct {
	name    string
	service *model.Instance
}

// listModels returns each of the services' models once. Like a request, a name goes to the first service that has it.
func listModels(services []*model.Instance) []listedModel {
	var models []listedModel
	seen := map[string]bool{}
	for _, inst := range services {
		for _, name := range inst.Spec.Models {
			if !seen[name] {
				seen[name] = true
				models = append(models, listedModel{name: name, service: inst})
			}
		}
	}
	return models
}

// describe returns the model in OpenAI's format, with whatever the service's own server has said about it.
func (m listedModel) describe() map[string]any {
	fields := map[string]any{}
	for name, value := range m.service.ModelFields(m.name) {
		fields[name] = value
	}

	// Some servers say whether the model is loaded. That's no longer true once the server has stopped.
	if m.service.Status != model.StatusRunning {
		delete(fields, "status")
	}

	fields["id"] = m.name
	fields["object"] = "model"
	fields["created"] = m.service.CreatedAt.Unix()
	fields["owned_by"] = m.service.Owner
	return fields
}

// modelList is the response at the paths in modelLists.
type modelList struct {
	Object string           `json:"object"`
	Data   []map[string]any `json:"data"`   // for OpenAI's clients
	Models []ollamaModel    `json:"models"` // for Ollama's clients
}

type ollamaModel struct {
	Name  string `json:"name"`
	Model string `json:"model"`
}

func newModelList(models []listedModel) modelList {
	// Clients expect empty lists rather than null.
	list := modelList{Object: "list", Data: []map[string]any{}, Models: []ollamaModel{}}
	for _, m := range models {
		list.Data = append(list.Data, m.describe())
		list.Models = append(list.Models, ollamaModel{Name: m.name, Model: m.name})
	}
	return list
}

// writeModels describes the model with the given name, or lists all of the services' models if name is empty.
func writeModels(w http.ResponseWriter, name string, services ...*model.Instance) error {
	models := listModels(services)

	var response any
	if name == "" {
		response = newModelList(models)
	} else {
		at := slices.IndexFunc(models, func(m listedModel) bool { return m.name == name })
		if at < 0 {
			return unknownModelError(name, models)
		}
		response = models[at].describe()
	}

	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(response) // fails only when the client is gone
	return nil
}

func unknownModelError(name string, available []listedModel) error {
	var names []string
	for _, m := range available {
		names = append(names, m.name)
	}

	list := cmp.Or(strings.Join(names, ", "), "none")
	return model.Errorf(model.CodeNotFound, "model %.200q not found (available to you: %.1000s)", name, list)
}
