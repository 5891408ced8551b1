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

// splitValues splits a list at its commas. A comma after a backslash, or inside of brackets, belongs to the value.
func splitValues(list string) (values []string) {
	var value []byte
	depth := 0
	for at := 0; at < len(list); at++ {
		switch c := list[at]; {
		case strings.HasPrefix(list[at:], `\,`):
			at++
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

// readSweep reads the object of berth.yaml that has a list of values, or a text as for --sweep, for each name.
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

// noteUnusedValues warns of the parameters of a sweep that neither the command nor a variable has. Unless the program
// reads them from its environment, members would do the same work.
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
