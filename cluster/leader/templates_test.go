package leader

import (
	"os"
	"testing"
	"testing/fstest"

	"berth/model"
	"berth/state"
)

// All shipped templates are valid and can be rendered, and only those that differ from the
// cluster's are installed.
func TestBuiltInTemplates(t *testing.T) {
	all, err := readTemplates(os.DirFS("../../packaging/templates"))
	if err != nil {
		t.Fatal(err)
	}
	if len(all) != 4 {
		t.Errorf("%d templates", len(all))
	}
	values := map[string]map[string]string{"ssh-dev": {"public_key": "ssh-ed25519 AAAA me"}}
	for i := range all {
		if _, _, _, err := all[i].Render(values[all[i].Name], func() string { return "random" }); err != nil {
			t.Errorf("%s: %v", all[i].Name, err)
		}
	}
	for command, arguments := range map[string]int{"": 0, "train": 4} { // without a command, job runs the image's default
		if spec, _, _, err := all[0].Render(map[string]string{"command": command}, nil); err != nil || len(spec.Command) != arguments {
			t.Errorf("template %s with the command %q runs %q: %v", all[0].Name, command, spec.Command, err)
		}
	}
	l := newTestState(t)
	if some := outdatedTemplates(l.store.View(), all); len(some) != len(all) {
		t.Errorf("a new cluster lacks %d of %d", len(some), len(all))
	}
	l.apply(model.RoleSystem, "", &state.InstallTemplates{Templates: all})
	if some := outdatedTemplates(l.store.View(), all); len(some) != 0 {
		t.Errorf("installed, and %d are outdated: %+v", len(some), some)
	}
	all[1].Description = "better"
	if some := outdatedTemplates(l.store.View(), all); len(some) != 1 || some[0].Name != all[1].Name {
		t.Errorf("one has changed: %+v", some)
	}
	for _, text := range []string{"{", `{"name": "x"}`, `{"name": 1}`} {
		if _, err := readTemplates(fstest.MapFS{"bad.json": {Data: []byte(text)}}); err == nil {
			t.Errorf("%s was read", text)
		}
	}
}
