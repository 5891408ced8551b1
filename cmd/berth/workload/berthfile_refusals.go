package workload

import (
	"context"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/internal/message"
	"berth/model"
)

// This file makes errors point to the lines in berth.yaml that caused them, which it calls blaming those lines.
//
// The server knows nothing about berth.yaml. So when it rejects a request, the CLI repeats the request as a dry run,
// with one setting removed at a time. That works for every rule the server has, including future ones.

// withHelp adds a setting's description to an error.
func withHelp(err *message.Error, flag *pflag.Flag) error {
	if flag.Name == "gpus" { // other tools accept A100:2, 24GB or a mapping here
		return err.Advise("Use gpus: 2 for the count, and gpu-type: A100 or gpu-memory: 24GiB for the kind")
	}
	_, help := pflag.UnquoteUsage(flag)
	return err.Advise("Usage of %s: %s", flag.Name, help)
}

// blame prefixes err with the locations in berth.yaml that set any of the keys. err may be nil.
func (n *createFlags) blame(err error, keys ...string) error {
	if err == nil {
		return nil
	}

	// A task's settings come after the top-level ones, and override them unless they're lists, which accumulate. So
	// search from the end, and for keys that aren't lists, blame only the last occurrence.
	var places, names []string
	flags := taskLevel.flags(&requestFlags{})
	for _, s := range slices.Backward(n.fromFile.settings) {
		key := cli.FlagName(s.Name)
		if !slices.Contains(keys, key) {
			continue
		}

		flag := flags.Lookup(key)
		accumulates := flag != nil && isList(flag)
		if accumulates || !slices.Contains(names, key) {
			places = slices.Insert(places, 0, s.Place)
			names = append(names, key)
		}
	}
	if len(places) == 0 {
		return err
	}

	places = slices.Compact(places)
	located := message.Errorf("%s: %w", strings.Join(places, ", "), err)
	if located.Advice != "" {
		return located
	}

	slices.Sort(names)
	names = slices.Compact(names)
	return located.Advise("Change or remove %s", strings.Join(names, " or "))
}

// blameTemplate points a "not found" error at the template setting in berth.yaml, unless the template was given on
// the command line.
func (n *createFlags) blameTemplate(err error) error {
	if n.typed.Template.Name != "" || model.CodeOf(err) != model.CodeNotFound {
		return err
	}
	return n.blame(err, "template")
}

// blameUpload points an error at the upload setting in berth.yaml, if that's where the directory came from.
func (n *createFlags) blameUpload(err error) error {
	if !n.upload.isFromFile() {
		return err
	}
	return n.blame(err, "upload")
}

// tryRequest does a dry run of r. Any error points to the lines in berth.yaml that caused it.
func (n *createFlags) tryRequest(ctx context.Context, cl *client.Client, r model.CreateInstanceRequest,
	checkRegistry bool) (*model.Instance, error) {
	planned, err := planInstance(ctx, cl, r, checkRegistry)
	if err != nil {
		return planned, n.explainRefusal(ctx, cl, r, err)
	}
	return planned, nil
}

// explainRefusal finds the settings that made the server reject r, and adds their locations to err. err may be nil.
func (n *createFlags) explainRefusal(ctx context.Context, cl *client.Client, r model.CreateInstanceRequest,
	err error) error {
	if n.file == nil || !isRejection(err) {
		return err
	}

	try := func(r model.CreateInstanceRequest) error {
		planned, err := planInstance(ctx, cl, r, false /* checkRegistry */)
		if err != nil {
			return err
		}
		return refuseImpossible(planned)
	}

	// Reproduce the error first. try doesn't look up the image in its registry, so if it succeeds, the problem was the
	// image.
	retryErr := try(r)
	if retryErr == nil && n.typed.Image == "" {
		return n.blame(err, "image")
	}
	if retryErr == nil || retryErr.Error() != err.Error() {
		return err
	}

	// Look for keys whose removal fixes the error. If the file has two mistakes, no single removal is enough, so fall
	// back to the keys whose removal leads to a different error.
	var fixesError, changesError []string
	for _, s := range n.fromFile.settings {
		key := cli.FlagName(s.Name)
		errWithoutKey := try(n.withoutSetting(r, key))
		if errWithoutKey == nil {
			fixesError = append(fixesError, key)
		} else if isRejection(errWithoutKey) && errWithoutKey.Error() != err.Error() {
			changesError = append(changesError, key)
		}
	}

	if len(fixesError) > 0 {
		return n.blame(err, fixesError...)
	}
	return n.blame(err, changesError...)
}

// isRejection reports whether err means that the server rejected the contents of the request.
func isRejection(err error) bool {
	code := model.CodeOf(err)
	switch code {
	case model.CodeInvalid, model.CodeNotFound, model.CodeConflict, model.CodeDenied:
		return true
	}
	return code.IsImpossible()
}

// withoutSetting returns r as it would be if berth.yaml didn't set key.
func (n *createFlags) withoutSetting(r model.CreateInstanceRequest, key string) model.CreateInstanceRequest {
	// Clear the fields that the key sets. This table covers the keys that model.OptionsOf doesn't.
	fieldsByKey := map[string][]any{
		"var":         {&r.Template.Variables},
		"project":     {&r.Project},
		"description": {&r.Description},
		"lifetime":    {&r.ToBeDeletedAt},
		"after":       {&r.After},
		"gang":        {&r.Ranks, &r.HasLauncher},
		"array":       {&r.JobArray},
		"sweep":       {&r.JobArray},
		"budget":      {&r.Budget},
		"restart":     {&r.RestartPolicy, &r.FailoverAfter, &r.OnFault, &r.TimeoutRestarts},
		"env-file":    {&r.Env},
		accessKey:     {&r.WebAccess, &r.WebUsers, &r.ResultsAccess},
	}
	fields := fieldsByKey[key]
	for _, o := range model.OptionsOf(&r) {
		if o.Flag == key {
			fields = append(fields, o.Value)
		}
	}
	for _, field := range fields {
		reflect.ValueOf(field).Elem().SetZero()
	}

	// A request needs a name and a template, so use placeholders.
	switch key {
	case "name":
		r.Name = "unnamed"
	case "template":
		r.Template = model.TemplateChoice{Name: shellTemplate}
	}

	// Restore whatever the command line set.
	typed := n.typed
	typed.Volume = r.Volume // keep the resolved volume instead of what the user typed
	model.Overlay(&r, &typed)
	return r
}
