package api

import "testing"

func TestDialectOf(t *testing.T) {
	long := &Dialect{Name: "long", Paths: []string{"/v1/workspace/{$}", "/v1/workspace{$}", "/v1/workspace/kill-switch", "/v1/runs"}}
	short := &Dialect{Name: "short", Paths: []string{"/v1/workspace", "/v1/workspaces"}}
	for path, want := range map[string]*Dialect{
		"/v1/workspace": long, "/v1/workspace/": long, "/v1/workspace/kill-switch": long,
		"/v1/workspace/kill-switch/x": long, "/v1/runs": long, "/v1/runs/x/end": long,
		"/v1/workspace/01980000-0000-7000-8000-000000000002": short, "/v1/workspace/kill-switches": short, "/v1/workspaces": short,
		"/v1/runs2": nil, "/berth/v1/runs": nil, "/v1": nil,
	} {
		for _, dialects := range [][]*Dialect{{long, short}, {short, long}} {
			s := &Service{Config: Config{Dialects: dialects}}
			if got := s.DialectOf(path); got != want {
				t.Errorf("%s belongs to %+v, want %+v", path, got, want)
			}
		}
	}
}
