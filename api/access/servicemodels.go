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
)

// modelListPath is where OpenAI's API lists models.
const modelListPath = "/v1/models"

// modelLists adds Ollama's path. One response suits the clients of both.
var modelLists = []string{modelListPath, "/api/tags"}

// serveModels lists models, or routes a POST by the model that its body names. Paths and bodies are passed on unchanged.
func (g *Gate) serveModels(w http.ResponseWriter, r *http.Request, workspace *model.Workspace) error {
	if name, isList := strings.CutPrefix(r.URL.Path+"/", modelListPath+"/"); isList && r.Method == http.MethodGet {
		return writeModels(w, strings.TrimSuffix(name, "/"), callableServices(g.api.Cluster.View(), r, workspace)...)
	}
	if r.Method != http.MethodPost {
		return model.Errorf(model.CodeNotFound, "can't route a %s request by model", r.Method).
			Advise("Send it to %s/NAME%.200s. To list models: GET %s", model.ServicesPath, r.URL.Path, model.ModelsPath+modelListPath)
	}
	name, err := g.readModelName(w, r)
	if err != nil {
		return err
	}
	inst := g.findService(r, workspace, func(s *model.Instance) bool { return slices.Contains(s.Spec.Models, name) })
	if inst == nil {
		return unknownModel(name, callableServices(g.api.Cluster.View(), r, workspace))
	}
	return g.enterService(w, r, inst, model.ModelsPath)
}

// readModelName returns the field "model" of a JSON object or a multipart form.
func (g *Gate) readModelName(w http.ResponseWriter, r *http.Request) (string, error) {
	if coding := r.Header.Get("Content-Encoding"); coding != "" && coding != "identity" {
		return "", &FinalError{http.StatusUnsupportedMediaType, model.Errorf(model.CodeMalformed, "can't find the model in a compressed body").
			Advise("Send it uncompressed, or to %s/NAME%.200s", model.ServicesPath, r.URL.Path)}
	}
	body, err := g.bodies.read(w, r)
	if err != nil {
		return "", err
	}
	var fields struct {
		Model string `json:"model"`
	}
	if kind, params, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind == "multipart/form-data" {
		fields.Model = formValue(multipart.NewReader(bytes.NewReader(body), params["boundary"]), "model")
	} else if err := json.Unmarshal(body, &fields); err != nil {
		return "", model.Errorf(model.CodeMalformed, `request body must be a JSON object or a multipart form with a "model" field: %v`, err)
	}
	if fields.Model == "" {
		return "", model.Errorf(model.CodeMalformed, `request has no "model" field`).
			Advise("Add one, or send the request to %s/NAME%.200s", model.ServicesPath, r.URL.Path)
	}
	return fields.Model, nil
}

func formValue(form *multipart.Reader, name string) string {
	for part, err := form.NextPart(); err == nil; part, err = form.NextPart() {
		if part.FormName() == name {
			value, _ := io.ReadAll(io.LimitReader(part, model.MaxText)) // a truncated name is an unknown model
			return string(value)
		}
	}
	return ""
}

func unknownModel(name string, services []*model.Instance) error {
	var names []string
	for _, inst := range services {
		names = append(names, inst.Spec.Models...)
	}
	return model.Errorf(model.CodeNotFound, "model %.200q not found (available to you: %.1000s)", name, cmp.Or(strings.Join(names, ", "), "none"))
}

// writeModels describes the model with a name in OpenAI's format, or lists all models if the name is empty.
func writeModels(w http.ResponseWriter, name string, services ...*model.Instance) error {
	type object = map[string]any
	list, tags := []object{}, []object{}
	for _, inst := range services {
		for _, id := range inst.Spec.Models {
			list = append(list, object{"id": id, "object": "model", "created": inst.CreatedAt.Unix(), "owned_by": inst.Owner})
			tags = append(tags, object{"name": id, "model": id})
		}
	}
	answer := object{"object": "list", "data": list, "models": tags}
	if at := slices.IndexFunc(list, func(o object) bool { return o["id"] == name }); at >= 0 {
		answer = list[at]
	} else if name != "" {
		return unknownModel(name, services)
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer) // fails only when the client is gone
	return nil
}
