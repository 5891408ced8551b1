package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"reflect"
	"testing"
	"time"

	"berth/model"
)

// TestCommandsOfTheUI runs the commands that the web page offers to copy, and checks that each command sends
// the same request as the form of the page.
func TestCommandsOfTheUI(t *testing.T) {
	text, err := os.ReadFile("../../web/testdata/commands.json")
	if err != nil {
		t.Fatal(err)
	}
	var data struct {
		Templates map[string]model.Template
		Cases     []struct {
			Command string
			Shell   map[string]string // variables of the shell
			Request model.CreateInstanceRequest
		}
	}
	if err := json.Unmarshal(text, &data); err != nil {
		t.Fatal(err)
	}
	for _, c := range data.Cases {
		t.Run(c.Request.Name, func(t *testing.T) {
			got := requestOfCommand(t, data.Templates, c.Command, c.Shell)
			if lifetime := c.Request.ToBeDeletedAt; !lifetime.IsZero() { // the form was sent at noon
				want := time.Until(got.ToBeDeletedAt).Round(time.Hour)
				if noon := time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC); lifetime.Sub(noon) != want {
					t.Errorf("lifetime %s, want %s", want, lifetime.Sub(noon))
				}
				got.ToBeDeletedAt = lifetime
			}
			got.Kind = c.Request.Kind // the form takes it from the template
			got.Overrides = nil       // the server takes them from the form's request
			if !reflect.DeepEqual(got, c.Request) {
				t.Errorf("%s sends\n%s\nand the form sends\n%s", c.Command, asJSON(t, got), asJSON(t, c.Request))
			}
		})
	}
}

// requestOfCommand runs a command in a shell and returns its request for a new instance.
func requestOfCommand(t *testing.T, templates map[string]model.Template, command string, shell map[string]string) (request model.CreateInstanceRequest) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /berth/v1/templates/{name}", func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(templates[path.Base(r.URL.Path)])
	})
	mux.HandleFunc("POST /berth/v1/instances", func(w http.ResponseWriter, r *http.Request) {
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			t.Error(err)
		}
		if request.Workspace == "" {
			request.Workspace = r.Header.Get("X-Berth-Workspace")
		}
		_ = json.NewEncoder(w).Encode(model.Instance{Name: request.Name})
	})
	mux.HandleFunc("GET /berth/v1/", func(w http.ResponseWriter, r *http.Request) {
		if path.Base(path.Dir(r.URL.Path)) == "instances" {
			w.WriteHeader(http.StatusNotFound)
		}
		_ = json.NewEncoder(w).Encode(map[string]string{"user": "anna", "code": string(model.CodeNotFound)})
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	run := exec.Command("sh", "-c", command)
	run.Dir = t.TempDir() // outside of any repository, like the form
	run.Env = append(os.Environ(), "BERTH_ADDR="+server.URL, "HOME="+t.TempDir())
	for name, value := range shell {
		run.Env = append(run.Env, name+"="+value)
	}
	if out, err := run.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return request
}

func asJSON(t *testing.T, value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
