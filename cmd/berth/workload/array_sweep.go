package workload

import (
	"errors"
	"slices"
	"strings"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/input"
	"berth/model"
	"berth/model/process"
)

// parseSweep parses NAME=VALUE,VALUE.
func parseSweep(text string) ([]model.SweepParameter, error) {
	name, list, _ := strings.Cut(text, "=")
	values := splitValues(list)
	if values[len(values)-1] == "" {
		return nil, errors.New("expected NAME=VALUES with no trailing comma, e.g. lr=0.1,0.01 or seed=1..5")
	}
	return []model.SweepParameter{{Name: name, Values: values}}, nil
}

// splitValues splits a comma-separated list. A comma that's escaped with a backslash or inside brackets is part of
// the value.
func splitValues(list string) (values []string) {
	var value []byte
	depth := 0 // number of open brackets
	for at := 0; at < len(list); at++ {
		switch c := list[at]; {
		case strings.HasPrefix(list[at:], `\,`):
			at++ // drop the backslash and keep the comma
		case c == ',' && depth == 0:
			values = append(values, strings.TrimSpace(string(value)))
			value = nil
			continue
		case strings.IndexByte("([{", c) >= 0 && strings.ContainsAny(list[at:], ")]}"):
			depth++
		case strings.IndexByte(")]}", c) >= 0:
			depth = max(0, depth-1)
		}
		value = append(value, list[at])
	}
	return append(values, strings.TrimSpace(string(value)))
}

// readSweep reads the sweep mapping in berth.yaml. Each parameter has either a list of values, or a string in the
// syntax of --sweep.
func (f *arrayFlags) readSweep(all input.Setting) error {
	settings, err := all.Settings()
	for _, s := range settings {
		if s.IsObject() {
			return s.Errorf("expected a list like [0.1, 0.01] or a range like 1..5")
		}

		p := model.SweepParameter{Name: s.Name}
		if p.Values, err = s.Items(); err != nil {
			return err
		} else if !s.IsList() {
			p.Values = splitValues(p.Values[0])
		}
		f.sweep = append(f.sweep, p)
	}
	return err
}

// noteUnusedValues warns about sweep parameters that appear in neither the command nor an environment variable. The
// tasks would all do the same work, unless the program reads the parameter from its environment.
func noteUnusedValues(a *cli.App, r *model.CreateInstanceRequest, command []string) {
	if r.JobArray == nil || len(command) == 0 {
		return
	}

	for _, p := range r.JobArray.Sweep {
		uses := func(text string) bool {
			return strings.Contains(text, "{"+p.Name+"}") && !strings.Contains(text, "${"+p.Name+"}") || strings.Contains(text, model.SweepVariable(p.Name))
		}
		if !slices.ContainsFunc(command, uses) && !slices.ContainsFunc(r.Env, func(v process.EnvVar) bool { return uses(v.Value) }) {
			a.PrintNote("warning: the command doesn't use {%s}, so tasks will repeat the same work unless they read $%s",
				p.Name, model.SweepVariable(p.Name))
		}
	}
}
