package state

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"berth/model"
)

// readersDecided: each event type has a row in readersOf.
func readersDecided(before, after View, _ Command) error {
	rows, err := after.Events(fmt.Sprintf("%d.9999", before.Index()))
	if err != nil {
		return err
	}
	for e := range rows {
		if _, ok := readersOf[e.Type]; !ok {
			return fmt.Errorf("readersOf has no row for events of type %s: decide who may read them", e.Type)
		}
	}
	return nil
}

// TestReadersOfEvents finds event types in the source, so that a type is also noticed if no test
// causes such an event.
func TestReadersOfEvents(t *testing.T) {
	nouns := map[string]bool{}
	for kind := range readersOf {
		noun, _, _ := strings.Cut(kind, ".")
		nouns[noun] = true
	}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		for _, kind := range regexp.MustCompile(`"([a-z_]+)\.[a-z_]+"`).FindAllStringSubmatch(string(source), -1) {
			name := strings.Trim(kind[0], `"`)
			isField := strings.Contains(string(source), "InvalidField("+kind[0])
			if _, ok := readersOf[name]; !ok && nouns[kind[1]] && !isField {
				t.Errorf("%s: readersOf has no row for %s: decide who may read such events", file, name)
			}
		}
	}
}

func TestMayRead(t *testing.T) {
	w := newWorld(t)
	w.play("init\n\nworkspace w1 name=team plan=scale\n\nmember w1 olga role=owner\n\nmember w1 adam role=admin\n\nmember w1 mary")
	for _, c := range []struct {
		event   model.Event
		readers string
	}{
		{model.Event{Type: "node.ready"}, "root olga adam mary sam"},
		{model.Event{Type: "kill_switch.on", Workspace: "w1"}, "root olga adam mary"},
		{model.Event{Type: "run.running", Workspace: "w1"}, "root olga adam mary"},
		{model.Event{Type: "run.running"}, "root"},
		{model.Event{Type: "key.created", Workspace: "w1"}, "root olga adam"},
		{model.Event{Type: "key.created"}, "root"},
		{model.Event{Type: "registry.set"}, "root"},
		{model.Event{Type: "device.released"}, "root"},
		{model.Event{Type: "moon.landed", Workspace: "w1"}, "root"},
	} {
		var readers []string
		for _, user := range []string{"root", "olga", "adam", "mary", "sam"} {
			by := Caller{Principal: user, Role: model.RoleMember}
			if user == "root" {
				by.Role = model.RoleClusterAdmin
			}
			if w.store.View().MayRead(by, &c.event) {
				readers = append(readers, user)
			}
		}
		if got := strings.Join(readers, " "); got != c.readers {
			t.Errorf("%+v is for %s, want %s", c.event, got, c.readers)
		}
	}
}
