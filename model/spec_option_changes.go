package model

import (
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"
)

// This file uses reflection to find the settings that differ between two versions of an instance. A "layer" is a
// struct whose fields are options, such as ResourceRequest. Its struct tags, which are parsed into layerTypes, give
// each option's command-line flag.

// Change is a difference in one option between an existing instance (Has) and a request (Wants).
type Change struct {
	Flag  string `json:"flag" doc:"command-line flag name, e.g. idle-timeout"`
	Item  string `json:"item,omitempty" doc:"item that differs, e.g. an environment variable name; omitted for single-value options"`
	Has   any    `json:"has,omitempty"`
	Wants any    `json:"wants,omitempty"`
}

// ChangesTo returns the options that differ between have and want, which must point to structs of the same type.
// Options without a flag are ignored. layer points to a struct with the same fields in the same order, and only its
// tags are used. For example, Resources are compared using the tags of ResourceRequest.
func ChangesTo(have, want, layer any) []Change {
	return changes(reflect.ValueOf(have).Elem(), reflect.ValueOf(want).Elem(), reflect.TypeOf(layer).Elem())
}

// changes implements ChangesTo for two structs, recursing into nested layers.
func changes(have, want reflect.Value, layer reflect.Type) (diffs []Change) {
	for i, option := range layerTypes[layer] {
		has := have.Field(i)
		wants := want.Field(i)
		if isNestedLayer := layerTypes[has.Type()] != nil; isNestedLayer {
			diffs = append(diffs, changes(has, wants, layer.Field(i).Type)...)
			continue
		}

		bothUnset := isUnset(has) && isUnset(wants)
		if option.Flag == "" || bothUnset || reflect.DeepEqual(has.Interface(), wants.Interface()) {
			continue
		}

		// For a list, name each item that differs. For any other option, show both values.
		if has.Kind() == reflect.Slice {
			for _, key := range changedKeys(has, wants) {
				diffs = append(diffs, Change{Flag: option.Flag, Item: key})
			}
		} else {
			diffs = append(diffs, Change{Flag: option.Flag, Has: option.show(has), Wants: option.show(wants)})
		}
	}
	return diffs
}

// ChangesTo returns the settings that differ between the instance and next, its proposed replacement.
func (i *Instance) ChangesTo(next *Instance) []Change {
	diffs := []Change{{Flag: "template", Has: i.Template.Name, Wants: next.Template.Name}}
	if i.Template.Name == next.Template.Name {
		diffs = append(diffs, i.templateVariableChangesTo(next)...)
	}

	// Normalize the GPU fractions, because both 0 and 1000 mean a whole GPU.
	have := i.Resources
	want := next.Resources
	have.GPUFraction = have.MilliPerGPU()
	want.GPUFraction = want.MilliPerGPU()

	diffs = slices.Concat(
		diffs,
		ChangesTo(&have, &want, &ResourceRequest{}),
		ChangesTo(&i.Spec, &next.Spec, &i.Spec), // RunSpec and Policies carry their own tags
		ChangesTo(&i.Policies, &next.Policies, &i.Policies),
		[]Change{
			{Flag: "restart", Has: i.DescribeRestart(), Wants: next.DescribeRestart()},
			{Flag: "upload", Has: path.Base(i.Spec.WorkDir), Wants: path.Base(next.Spec.WorkDir)},
			{Flag: "lifetime", Has: i.lifetime(), Wants: next.lifetime()},
			{Flag: "access web users", Has: strings.Join(i.WebUsers, ","), Wants: strings.Join(next.WebUsers, ",")},
			{Flag: "project", Has: i.Project, Wants: next.Project},
			{Flag: "description", Has: i.Description, Wants: next.Description},
		},
	)

	// The Change literals above were added without comparing their values, so drop the ones that are unchanged. A list
	// item's Change has no values to compare, but is always a real difference.
	diffs = slices.DeleteFunc(diffs, func(c Change) bool { return c.Has == c.Wants && c.Item == "" })

	// A command can be long, so its change has no values.
	if !slices.Equal(i.Spec.Command, next.Spec.Command) || i.Spec.CommandDir != next.Spec.CommandDir {
		diffs = append(diffs, Change{Flag: "command"})
	}
	return diffs
}

// templateVariableChangesTo returns the template variables to which next gives a different value. It skips a variable
// that holds the image, because ChangesTo reports that as a change to the image option.
func (i *Instance) templateVariableChangesTo(next *Instance) (diffs []Change) {
	for _, name := range slices.Sorted(maps.Keys(next.Template.Variables)) {
		has := i.Template.Variables[name]
		wants := next.Template.Variables[name]
		if wants != has && wants != next.Spec.Image {
			diffs = append(diffs, Change{Flag: "var", Item: name, Has: has, Wants: wants})
		}
	}
	return diffs
}

// lifetime formats the time from the instance's creation to its scheduled deletion, rounded to the minute. It returns
// "" if no deletion is scheduled.
func (i *Instance) lifetime() string {
	if i.ToBeDeletedAt.IsZero() {
		return ""
	}
	return i.ToBeDeletedAt.Sub(i.CreatedAt).Round(time.Minute).String()
}

// show returns the option's value for display. A zero value is shown as the word in the "zero" tag, such as "any".
func (o *Option) show(v reflect.Value) any {
	if v.IsZero() && o.Zero != "" {
		return o.Zero
	}
	return v.Interface()
}

// changedKeys returns the keys of the items that were added, removed or modified between slices a and b. A key is what
// identifies an item, such as an environment variable's name. An item that has no key is used as its own key.
func changedKeys(a, b reflect.Value) (keys []string) {
	addMissing := func(items, others reflect.Value) {
		for _, item := range items.Seq2() {
			if containsDeepEqual(others, item) {
				continue
			}

			key, keyed := keyOf(item.Interface())
			if !keyed {
				key = item.String()
			}
			if !slices.Contains(keys, key) {
				keys = append(keys, key)
			}
		}
	}

	addMissing(a, b)
	addMissing(b, a)
	return keys
}

func containsDeepEqual(list, item reflect.Value) bool {
	for _, other := range list.Seq2() {
		if reflect.DeepEqual(item.Interface(), other.Interface()) {
			return true
		}
	}
	return false
}
