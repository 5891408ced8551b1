package leader

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"

	"berth/model"
	"berth/state"
)

// installTemplates brings the cluster's built-in templates up to date with the JSON files in files. It does nothing if
// files is nil.
func installTemplates(ctx context.Context, cluster proposer, files fs.FS) error {
	if files == nil {
		return nil
	}

	templates, err := readTemplates(files)
	if err != nil {
		return err
	}

	outdated := outdatedTemplates(cluster.View(), templates)
	if len(outdated) == 0 {
		return nil
	}
	if err := cluster.Propose(ctx, &state.InstallTemplates{Templates: outdated}); err != nil {
		return fmt.Errorf("install built-in templates: %w", err)
	}
	return nil
}

func readTemplates(files fs.FS) ([]model.Template, error) {
	names, err := fs.Glob(files, "*.json")
	if err != nil {
		return nil, fmt.Errorf("list built-in templates: %w", err)
	}

	var templates []model.Template
	for _, name := range names {
		text, err := fs.ReadFile(files, name)
		if err != nil {
			return nil, fmt.Errorf("read built-in template %s: %w", name, err)
		}

		var t model.Template
		if err := json.Unmarshal(text, &t); err != nil {
			return nil, fmt.Errorf("read built-in template %s: %w", name, err)
		}
		if err := t.Validate(); err != nil {
			return nil, fmt.Errorf("validate built-in template %s: %w", name, err)
		}
		templates = append(templates, t)
	}
	return templates, nil
}

// outdatedTemplates returns the templates that need installing: those that are missing from the cluster, differ from
// its copy, or share a name with a template that isn't built in.
func outdatedTemplates(view state.View, templates []model.Template) (outdated []model.Template) {
	for _, t := range templates {
		installed := view.Template(t.Name)
		if installed == nil || !installed.BuiltIn || !state.SameTemplate(installed, &t) {
			outdated = append(outdated, t)
		}
	}
	return outdated
}
