package model

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"berth/model/process"
)

// TestOptionTags requires all necessary tags of each option.
func TestOptionTags(t *testing.T) {
	flags := map[string]string{}
	for _, layer := range []any{Spec{}, PolicyRequest{}, RestartRequest{}, ResourceRequest{}} {
		typ := reflect.TypeOf(layer)
		for i, o := range layerTypes[typ] {
			field := typ.Field(i)
			name := typ.Name() + "." + field.Name
			if _, isSpec := layer.(Spec); isSpec && o.see != "members" && o.see != "owner" {
				t.Errorf("%s has no tag see: may all members of the workspace read the option, or only its owner?", name)
			}
			if !slices.Contains([]string{"", "template", "request", "run"}, o.in) {
				t.Errorf("%s: there is no layer %q", name, o.in)
			}
			if !slices.Contains([]string{"", "always", "start"}, o.change) {
				t.Errorf("%s: the tag change is %q, not always or start", name, o.change)
			}
			if field.Type.Kind() == reflect.Slice && field.Type.Elem().Kind() == reflect.Struct && !hasKeys(field.Type) {
				t.Errorf("the items of %s have no key, so a layer would replace the whole list", name)
			}
			if _, hasLeast := field.Tag.Lookup("least"); hasLeast && o.most == 0 {
				t.Errorf("%s has a tag least, but no tag most", name)
			}
			if o.Words != nil && o.Zero != "" && !slices.Contains(o.Words, o.Zero) {
				t.Errorf("%s: the tag enum doesn't allow the word %s", name, o.Zero)
			}
			if o.Flag == "" {
				continue
			}
			if o.Help == "" || flags[o.Flag] != "" {
				t.Errorf("%s has the flag %s without a doc, or shares the flag with %s", name, o.Flag, flags[o.Flag])
			}
			flags[o.Flag] = name
		}
	}
}

// TestLayersHaveTheSameFields checks what Overlay needs: what runs has the fields of its layer in the same order.
func TestLayersHaveTheSameFields(t *testing.T) {
	for layer, below := range map[reflect.Type]reflect.Type{
		reflect.TypeFor[ResourceRequest](): reflect.TypeFor[Resources](),
	} {
		for i := range max(layer.NumField(), below.NumField()) {
			if a, b := layer.Field(i), below.Field(i); a.Name != b.Name || a.Type.Elem() != b.Type {
				t.Errorf("field %d: %s %s in a layer, %s %s in what runs", i, a.Name, a.Type, b.Name, b.Type)
			}
		}
	}
}

func TestOverlay(t *testing.T) {
	init := true
	below := RunSpec{Env: []process.EnvVar{{Name: "A", Value: "1"}, {Name: "B", Value: "1"}},
		Secrets: []SecretRef{{Name: "C"}}, IdleTimeout: 600, ShmMiB: 64, Command: []string{"a"}, Stoppable: true,
		WebAccess: WebPublic, Probe: &Probe{HTTPPath: "/", Timeout: 5}, Ports: []Port{{Name: "web", Number: "80"}, {Name: "db", Number: "1"}}}
	got := below
	Overlay(&got, &Spec{Env: []process.EnvVar{{Name: "B", Value: "2"}, {Name: "C", Value: "2"}},
		Secrets: []SecretRef{{Name: "token", Env: "A"}}, IdleTimeout: new(int64(0)), Entrypoint: []string{"e"},
		Stoppable: new(false), WebAccess: "owner", Probe: &Probe{Timeout: 9}, Ports: []Port{{Name: "db", Publish: true}, {Name: "web", Number: "90"}}, Init: &init})
	want := RunSpec{Env: []process.EnvVar{{Name: "B", Value: "2"}, {Name: "C", Value: "2"}},
		Secrets: []SecretRef{{Name: "token", Env: "A"}}, ShmMiB: 64, Entrypoint: []string{"e"},
		Probe: &Probe{HTTPPath: "/", Timeout: 9}, Ports: []Port{{Name: "web", Number: "90"}, {Name: "db", Number: "1", Publish: true}}, Init: &init}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if below.Env[1].Value != "1" || below.Ports[1].Publish || below.Ports[0].Number != "80" || below.Probe.Timeout != 5 {
		t.Errorf("the layer below has changed: %+v", below)
	}

	// A layer over a layer keeps its words, because the layer below them may say something else.
	file := CreateInstanceRequest{Name: "n", Spec: Spec{WebAccess: WebPublic}, Template: TemplateChoice{Variables: map[string]string{"a": "1", "b": "1"}},
		PolicyRequest: PolicyRequest{RestartPolicy: RestartRequest{Mode: RestartOnFailure, MaxRestarts: new(5)}}, Resources: ResourceRequest{GPUCount: new(2)}}
	Overlay(&file, &CreateInstanceRequest{Spec: Spec{WebAccess: "owner"}, Template: TemplateChoice{Variables: map[string]string{"b": "2"}},
		PolicyRequest: PolicyRequest{RestartPolicy: RestartRequest{MaxRestarts: new(0)}}, Resources: ResourceRequest{GPUType: new("any")}})
	layered := CreateInstanceRequest{Name: "n", Spec: Spec{WebAccess: "owner"}, Template: TemplateChoice{Variables: map[string]string{"a": "1", "b": "2"}},
		PolicyRequest: PolicyRequest{RestartPolicy: RestartRequest{Mode: RestartOnFailure, MaxRestarts: new(0)}},
		Resources:     ResourceRequest{GPUCount: new(2), GPUType: new("any")}}
	if diff := cmp.Diff(layered, file); diff != "" {
		t.Error(diff)
	}
	if r := file.Resources.WithDefaults(Resources{GPUType: "A100"}); r.GPUType != "" {
		t.Errorf("any GPU is %q", r.GPUType)
	}
}

func TestChangesTo(t *testing.T) {
	have := RunSpec{Env: []process.EnvVar{{Name: "A", Value: "1"}, {Name: "B", Value: "1"}}, IdleTimeout: 600, WebAccess: WebMembers, ImageDigest: "sha256:1"}
	want := RunSpec{Env: []process.EnvVar{{Name: "A", Value: "1"}, {Name: "C", Value: "1"}}, ShmMiB: 64, Entrypoint: []string{}}
	got := ChangesTo(&have, &want, &RunSpec{})
	got = append(got, ChangesTo(&Policies{Priority: 1}, &Policies{}, &Policies{})...)
	got = append(got, ChangesTo(&Resources{GPUCount: 1}, &Resources{GPUCount: 2}, &ResourceRequest{})...)
	if diff := cmp.Diff(
		"[{env B <nil> <nil>} {env C <nil> <nil>} {access web  members owner} {shm-size  0 64} {idle-timeout  600 none} {priority  1 0} {gpus  1 2}]",
		fmt.Sprint(got)); diff != "" {
		t.Error(diff)
	}
}

// TestForMembers checks that each option without the permission of its owner is hidden.
func TestForMembers(t *testing.T) {
	shown := (&RunSpec{Image: "demo", ImageDigest: "sha256:1", Env: []process.EnvVar{{Name: "A", Value: "1"}}, Command: []string{"a"}, ShmMiB: 64}).ForMembers()
	if diff := cmp.Diff(RunSpec{Image: "demo", ShmMiB: 64}, shown); diff != "" {
		t.Error(diff)
	}
}

// TestEveryOptionArrives sets each option in a template and in a request, and finds the option in what runs.
func TestEveryOptionArrives(t *testing.T) {
	values := map[string]any{
		"Image": "demo:2", "Command": []string{"a"}, "Entrypoint": []string{"b"}, "Provenance": &Provenance{Branch: "main"},
		"Env": []process.EnvVar{{Name: "A", Value: "1"}}, "Secrets": []SecretRef{{Name: "B"}},
		"Ports": []Port{{Name: "web", Number: "80", Protocol: "HTTP"}}, "WebAccess": WebPublic, "Probe": &Probe{Port: "80"}, "VolumePath": "/data",
		"Models": []string{"qwen"}, "HealthPath": "/ready",
		"Shares": []ShareMount{{"a", "/a"}}, "Init": new(false), "OnFault": FaultEvict, "Stoppable": new(false),
		"StopSignal": "USR1", "ResultsDir": "outputs", "CommandDir": "src", "Cache": "models", "API": APIJobs,
	}
	for i, o := range layerTypes[reflect.TypeFor[Spec]()] {
		if o.in == "run" || o.Name == "upload" || o.Name == "work_dir" { // the API checks the last two
			continue
		}
		layer := Spec{}
		field := reflect.ValueOf(&layer).Elem().Field(i)
		name := reflect.TypeFor[Spec]().Field(i).Name
		if value := values[name]; value != nil {
			field.Set(reflect.ValueOf(value))
		} else {
			field.Set(reflect.ValueOf(new(max(o.least, 1))))
		}
		template, request := Template{Name: "t", Kind: KindJob, Spec: Spec{Image: "demo"}}, CreateInstanceRequest{}
		for _, in := range []string{"template", "request"} {
			if in == "template" {
				Overlay(&template.Spec, &layer)
			} else {
				template.Spec, request.Spec = Spec{Image: "demo"}, layer
			}
			if o.in != "" && o.in != in {
				continue
			}
			spec, _, _, err := request.Render(&template, nil)
			if err == nil && in == "template" {
				err = template.Validate()
			}
			got := reflect.ValueOf(spec).Field(i)
			want := field
			if want.Kind() == reflect.Pointer && got.Kind() != reflect.Pointer {
				want = want.Elem()
			}
			if err != nil || !reflect.DeepEqual(got.Interface(), want.Interface()) {
				t.Errorf("%s in a %s: %v, not %v; %v", name, in, got, want, err)
			}
		}
	}
}

func BenchmarkTextSize(b *testing.B) {
	s := RunSpec{Image: "pytorch/pytorch:2", ImageDigest: "sha256:1",
		Command: []string{"python", "train.py"}, Env: make([]process.EnvVar, 10), Ports: make([]Port, 2)}
	for b.Loop() {
		s.TextSize()
	}
}
