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

// parseSweep parses the value of --sweep, NAME=VALUE,VALUE. A sweep runs a job once for each combination of its
// parameters' values. Each of those runs is called a task.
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
		c := list[at]
		if strings.HasPrefix(list[at:], `\,`) {
			value = append(value, ',')
			at++ // the escape is two bytes long
			continue
		}
		if c == ',' && depth == 0 {
			values = append(values, strings.TrimSpace(string(value)))
			value = nil
			continue
		}

		value = append(value, c)
		switch c {
		case '(', '[', '{':
			if strings.ContainsAny(list[at:], ")]}") { // an opening bracket only counts if a closing one follows
				depth++
			}
		case ')', ']', '}':
			depth = max(0, depth-1)
		}
	}
	return append(values, strings.TrimSpace(string(value)))
}

// readSweep reads the sweep mapping in berth.yaml. Each parameter has either a list of values, or a string in the
// syntax of --sweep.
func (f *arrayFlags) readSweep(sweep input.Setting) error {
	settings, err := sweep.Settings()
	if err != nil {
		return err
	}

	for _, s := range settings {
		if s.IsObject() {
			return s.Errorf("expected a list like [0.1, 0.01] or a range like 1..5")
		}

		values, err := s.Items()
		if err != nil {
			return err
		}
		if !s.IsList() {
			values = splitValues(values[0])
		}
		f.sweep = append(f.sweep, model.SweepParameter{Name: s.Name, Values: values})
	}
	return nil
}

// noteUnusedValues warns about sweep parameters that appear in neither the command nor an environment variable. The
// tasks would all do the same work, unless the program reads the parameter from its environment.
func noteUnusedValues(a *cli.App, r *model.CreateInstanceRequest, command []string) {
	if r.JobArray == nil || len(command) == 0 {
		return
	}

	for _, p := range r.JobArray.Sweep {
		variable := model.SweepVariable(p.Name)
		uses := func(text string) bool {
			// ${NAME} is a shell variable, not a placeholder.
			hasPlaceholder := strings.Contains(text, "{"+p.Name+"}") && !strings.Contains(text, "${"+p.Name+"}")
			return hasPlaceholder || strings.Contains(text, variable)
		}

		inCommand := slices.ContainsFunc(command, uses)
		inEnv := slices.ContainsFunc(r.Env, func(v process.EnvVar) bool { return uses(v.Value) })
		if !inCommand && !inEnv {
			a.PrintNote("warning: the command doesn't use {%s}, so tasks will repeat the same work unless they read $%s",
				p.Name, variable)
		}
	}
}
